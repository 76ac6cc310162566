/**
 * Ends a test run with a table of times and one plain line, `N passed, N failed, N skipped`, that any tool can parse. Both
 * are written when the process exits, so that they follow the output of the other reporters.
 */
import type { Reporter, SerializedError, TestModule } from 'vitest/node'
import { type FileTime, timeTable } from './time-table.ts'

export default class PlainReporter implements Reporter {
  readonly #startTimes = new Map<TestModule['id'], number>()
  #files: FileTime[] = []
  #summary: string | undefined

  onTestModuleQueued({ id }: TestModule): void {
    this.#startTimes.set(id, performance.now())
  }

  onTestModuleEnd({ id, project, moduleId }: TestModule): void {
    const endedAt = performance.now()
    this.#files.push({ group: project.name, path: moduleId, startedAt: this.#startTimes.get(id) ?? endedAt, endedAt })
  }

  onTestRunEnd(modules: readonly TestModule[], errors: readonly SerializedError[]): void {
    if (this.#summary === undefined) process.once('exit', () => process.stdout.write(`\n${this.#summary}\n`))
    const table = this.#files.length > 1 ? `${timeTable(this.#files)}\n\n` : ''
    this.#summary = table + closingLine(modules, errors)
    this.#files = []
  }
}

function closingLine(modules: readonly TestModule[], errors: readonly SerializedError[]): string {
  let passed = 0
  let failed = errors.length
  let skipped = 0
  for (const module of modules) {
    for (const test of module.children.allTests()) {
      const { state } = test.result()
      if (state === 'passed') passed++
      else if (state === 'failed') failed++
      else skipped++
    }
    failed += brokenParts(module)
  }
  return `${passed} passed, ${failed} failed, ${skipped} skipped`
}

/** Counts failures that belong to no test, such as a file that does not load or a hook that throws. */
function brokenParts(module: TestModule): number {
  const suites = [...module.children.allSuites()].filter((suite) => suite.errors().length > 0).length
  const parts = suites + (module.errors().length > 0 ? 1 : 0)
  const hasFailedTest = [...module.children.allTests('failed')].length > 0
  return parts === 0 && module.state() === 'failed' && !hasFailedTest ? 1 : parts
}
