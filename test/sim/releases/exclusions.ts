/**
 * The only differences that the simulation accepts. An entry must be a corrected result in `docs/upgrading.md`, a
 * remaining break in `docs/stability.md`, an effect of the limit on low-priority calls, or a header of shoal's own. The programs provoke none of
 * the corrected results of 1.1.0 in a way that looks worse, so those need no entry.
 */
import type { Finding } from './compare.js'
import type { Activity, Program } from './program.js'

interface Exclusion {
  readonly name: string
  /** Without this field, any number of programs may match. With it, only this share of the programs with a batch. */
  readonly shareOfBatchesMax?: number
  readonly matches: (finding: Finding, activity: Activity | undefined, program: Program) => boolean
}

const isBatch = (activity: Activity | undefined): boolean => activity?.operation.kind === 'batch call'

export const EXCLUSIONS: readonly Exclusion[] = [
  {
    // Their values are clock times and revisions, which differ even between builds that behave alike.
    name: "shoal's own headers, whose names begin with shoal-",
    matches: ({ kind, subject }) => kind === 'header' && subject?.startsWith('shoal-') === true,
  },
  {
    name: 'remaining break: below 768 MiB of heap, publish holds fewer events for groups with retries',
    matches: ({ kind, subject }, activity, { heapLimitMib, subscribers }) => {
      if (kind !== 'failed' || subject !== 'OVERLOADED' || activity?.operation.kind !== 'event') return false
      const groups = subscribers.filter((subscriber) => subscriber.kind === 'group with retries').length
      const heldMib = (groups * activity.count * activity.payloadBytes) / 2 ** 20
      return heapLimitMib < 768 && heldMib > (64 * heapLimitMib) / 768
    },
  },
  {
    name: 'the limit on low-priority calls: a batch starts slowly',
    matches: ({ kind }, activity) => isBatch(activity) && kind === 'slower',
  },
  {
    name: 'the limit on low-priority calls: 4 in 600 batches may lose calls',
    shareOfBatchesMax: 4 / 600,
    matches: ({ kind, subject }, activity) =>
      isBatch(activity) && kind === 'failed' && (subject === 'OVERLOADED' || subject === 'DEADLINE_EXCEEDED'),
  },
]
