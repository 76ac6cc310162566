/**
 * Decides whether a candidate did worse than a release under a fault. Chance moves these results, so a difference counts
 * only if it repeats with other random numbers, and exceeds what those numbers do to the release itself.
 */
import { optionalTimeoutMs } from '../../dependencies/sizing.ts'
import { type CallOutcome, endOf, type FaultProgram, type Flow, type RunResult } from './program.ts'

/** Returns a run of one program on one build. Runs with the same index make the same calls on every build. */
export type Runs = (index: number) => Promise<RunResult>

export interface ComparedRuns {
  readonly candidate: Runs
  readonly release: Runs
  /** The release with other random numbers in its nodes. */
  readonly control: Runs
}

/** Selects the bad outcomes that one comparison counts. */
export interface Metric {
  readonly kind: 'failed' | 'failed or slow'
  readonly period: 'in total' | 'after the fault'
  readonly flow: Flow
  readonly counts: (call: CallOutcome) => boolean
}

/** The value of a metric in each run. */
export interface Difference {
  readonly release: readonly number[]
  readonly candidate: readonly number[]
}

/** Even if a coin toss decides the result of a run, an equal build loses this many times in only 1 of 1,024 programs. */
const RUNS = 5
const CONTROL_RUNS = 2
/** A count is worse if it exceeds this multiple of the release's count, plus the margin. */
const FACTOR = 1.2
const MARGIN = 3

export function* metricsOf({ flows, incident }: FaultProgram): Iterable<Metric> {
  for (const flow of flows) {
    const slowMs = optionalTimeoutMs(flow.method)
    for (const kind of ['failed', 'failed or slow'] as const) {
      for (const period of ['in total', 'after the fault'] as const) {
        const counts = (call: CallOutcome): boolean =>
          call.flow === flow &&
          (period === 'in total' || call.atMs >= endOf(incident)) &&
          (call.errorCode !== undefined || (kind === 'failed or slow' && call.latencyMs > slowMs))
        yield { kind, period, flow, counts }
      }
    }
  }
}

/** Returns undefined as soon as a run shows that the candidate is not worse, so most programs need only one run. */
export async function findDifference(
  compared: ComparedRuns,
  counts: Metric['counts'],
): Promise<Difference | undefined> {
  const countIn = async (runs: Runs, index: number): Promise<number> => (await runs(index)).calls.filter(counts).length
  const release = []
  const candidate = []
  let meanExcess = 0
  for (let index = 0; index < RUNS; index++) {
    const after = await countIn(compared.candidate, index)
    if (after <= MARGIN) return undefined
    const before = await countIn(compared.release, index)
    if (after <= FACTOR * before + MARGIN) return undefined
    release.push(before)
    candidate.push(after)
    meanExcess += (after - before) / RUNS
  }
  for (const [index, before] of release.slice(0, CONTROL_RUNS).entries()) {
    if (Math.abs((await countIn(compared.control, index)) - before) >= meanExcess) return undefined
  }
  return { release, candidate }
}
