/**
 * The only differences that the simulation accepts under faults. Each is a corrected result, or a break that
 * `docs/stability.md` names. An exclusion excuses only certain calls, and all other calls are still compared.
 */
import type { CallOutcome, FaultProgram } from './program.js'

export interface FaultExclusion {
  readonly name: string
  readonly releases: readonly string[]
  /** Only this share of the seeds may need the exclusion. */
  readonly shareOfSeedsMax: number
  readonly excuses: (call: CallOutcome, program: FaultProgram) => boolean
}

export const FAULT_EXCLUSIONS: readonly FaultExclusion[] = []
