/** The interface that a suite implements, and the `Bench` object through which the suite reports. */

import type { ProcessOwner } from '../../harness/process.ts'
import type { Better, Chart } from '../report/result.ts'
import type { BenchOptions } from './options.ts'
import type { ProgramName } from './program.ts'

export interface Suite {
  readonly name: string
  /** The description shown by `--help`. */
  readonly description: string
  /**
   * Returns the number of progress steps, and the expected duration on two idle cores, which is also the time budget.
   */
  readonly plan: (options: BenchOptions) => { readonly steps: number; readonly seconds: number }
  readonly run: (bench: Bench) => Promise<void>
  /** Options from the suite's own command line, which are saved with the result. */
  readonly options?: Readonly<Record<string, unknown>>
  /** Set if the suite's notes contain formatted tables, which replace the generated ones. */
  readonly ownTables?: boolean
}

/** One sample of a metric. Samples with the same table, row and column are repeats of one metric. */
export interface Sample {
  readonly table: string
  readonly row: string
  readonly column: string
  readonly unit: string
  readonly better: Better
  readonly value: number
}

/** Passed to a running suite. Whatever the suite records is kept, even if the suite fails or is interrupted. */
export interface Bench {
  readonly options: BenchOptions
  readonly owner: ProcessOwner
  readonly program: (entry: ProgramName) => Promise<string>
  /** True once the suite has used up its time budget. The suite should then start no more repeats. */
  readonly isOverBudget: () => boolean
  /** Shows the step that starts now. After an interrupt it throws, so that the suite starts nothing new. */
  readonly step: (what: string) => void
  /**
   * Registers a function that runs once when the suite finishes, fails or is interrupted. A suite uses it to report
   * what it derives from several samples, such as charts. An interrupted run waits for the function before it exits.
   */
  readonly atEnd: (finish: () => void | Promise<void>) => void
  readonly record: (value: Sample) => void
  readonly chart: (chart: Omit<Chart, 'suite'>) => void
  /** Reports a failure, such as a failed call. The run continues, but exits with code 1. */
  readonly miss: (what: string) => void
  /** Reports a missed performance target. It counts as a failure with `--check`, and is ignored otherwise. */
  readonly missTarget: (what: string) => void
  readonly note: (line: string) => void
  /** Runs one part of the suite. If the part throws, the error is reported as a miss and the suite continues. */
  readonly attempt: (what: string, part: () => Promise<void>) => Promise<void>
}
