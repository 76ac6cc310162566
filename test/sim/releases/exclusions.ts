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
    // Their values are clock times and revisions, which differ between any two builds.
    name: "changed behaviour: calls carry shoal's own headers about new subscriptions",
    matches: ({ kind, subject }) => kind === 'header' && (subject === 'shoal-subscribed' || subject === 'shoal-subscribers'),
  },
  {
    name: 'the limit on low-priority calls: a batch starts slowly',
    matches: ({ kind }, activity) => isBatch(activity) && kind === 'slower',
  },
  {
    name: 'the limit on low-priority calls: 4 in 600 batches may lose calls',
    shareOfBatchesMax: 4 / 600,
    matches: ({ kind, subject }, activity) =>
      isBatch(activity) && (kind === 'lost' || subject === 'OVERLOADED' || subject === 'DEADLINE_EXCEEDED'),
  },
]
