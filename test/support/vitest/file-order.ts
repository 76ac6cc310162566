/**
 * Starts the test files that are likely to take longest first, so that no worker is left running alone at the end. In a
 * fresh clone Vitest has no earlier durations to sort by.
 */
import { BaseSequencer, type TestSpecification } from 'vitest/node'

const SLOW_FOLDERS = /\/test\/(sim|fuzz|property|process)\//
const SLOW_FILES = /\/(released-programs|loss)\.full\.test\.ts$/

const rank = ({ moduleId }: TestSpecification): number =>
  SLOW_FOLDERS.test(moduleId) || SLOW_FILES.test(moduleId) ? 0 : 1

export default class FileOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return files.toSorted((a, b) => rank(a) - rank(b) || (a.moduleId < b.moduleId ? -1 : 1))
  }
}
