/** Prints at most `STEPS` lines, so that a quiet run shows its progress in terminals and logs. */
import type { Reporter, TestSpecification } from 'vitest/node'

const STEPS = 40

export default class ProgressReporter implements Reporter {
  #total = 0
  #finished = 0
  #startedAt = 0

  onTestRunStart(files: readonly TestSpecification[]): void {
    this.#total = files.length
    this.#finished = 0
    this.#startedAt = performance.now()
  }

  onTestModuleEnd(): void {
    if (this.#finished++ % Math.ceil(this.#total / STEPS) !== 0) return
    const seconds = Math.round((performance.now() - this.#startedAt) / 1_000)
    process.stdout.write(`Finished ${this.#finished} of ${this.#total} test files in ${seconds} s.\n`)
  }
}
