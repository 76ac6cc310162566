/** Sums up the results of a scenario over many seeds, and runs such a sweep in the current process for tests. */

import { addCounts, emptyCounts, missingClasses, type RunClass, type RunCounts } from '../../../harness/sim/tally.ts'
import { SCENARIOS } from './scenarios.ts'
import { replayCommand, type SimulationOptions, type SimulationResult, simulate } from './simulate.ts'

export class SweepSum {
  readonly scenario: string
  readonly counts: RunCounts = emptyCounts()
  readonly failures: SimulationResult[] = []
  /** The values of all runs for each duration that the scenario records. */
  readonly times: Map<string, number[]> = new Map()
  runs = 0
  #hash = 0

  constructor(scenario: string) {
    this.scenario = scenario
  }

  /** A hash of the traces of all runs, which does not depend on their order. */
  get hash(): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0')
  }

  /** The faults and transitions that the scenario should produce but that never occurred. */
  get missing(): RunClass[] {
    return missingClasses(this.counts, SCENARIOS[this.scenario]?.required ?? [])
  }

  take(result: SimulationResult): void {
    this.runs++
    addCounts(this.counts, result.counts)
    if (result.violations.length > 0) this.failures.push(result)
    this.#hash = (this.#hash + Math.imul(Number.parseInt(result.hash, 16) ^ result.seed, 0x9e3779b1)) | 0
    for (const [name, ms] of Object.entries(result.times)) {
      const all = this.times.get(name) ?? []
      all.push(ms)
      this.times.set(name, all)
    }
  }
}

export interface SweepOptions extends Omit<SimulationOptions, 'seed'> {
  readonly firstSeed: number
  readonly seeds: number
}

export interface SweepResult {
  /** The violated invariants, each with the command that replays its run. */
  readonly violations: readonly string[]
  /** The faults and transitions that the scenario should produce but that never occurred. */
  readonly missing: readonly RunClass[]
}

export function sweep({ firstSeed, seeds, ...options }: SweepOptions): SweepResult {
  const sum = new SweepSum(options.scenario)
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) sum.take(simulate({ ...options, seed }))
  const violations = sum.failures.flatMap((result) =>
    result.violations.map((violation) => `${replayCommand(result)}: ${violation}`),
  )
  return { violations, missing: sum.missing }
}
