/**
 * The only differences that the simulation accepts. Apart from shoal's own headers, an entry must be a corrected result,
 * a remaining break that the upgrade steps name, or an effect of the limit on low-priority calls. A corrected result
 * needs an entry only if a generated program shows it as a difference.
 */
import { HINT_HEADERS } from '../../../src/rpc/serving/current-call.js'
import type { Finding } from './compare.js'
import type { Activity, Program } from './program.js'

interface Exclusion {
  readonly name: string
  /** Without this field, any number of programs may match. With it, only this share of the programs with a batch. */
  readonly shareOfBatchesMax?: number
  readonly matches: (finding: Finding, activity: Activity | undefined, program: Program, release: string) => boolean
}

const isBatch = (activity: Activity | undefined): boolean => activity?.operation.kind === 'batch call'
const isOlderRelease = (release: string): boolean => release === '1.0.0' || release === '1.1.0'

/** How much later than on each release the calls of a batch may run. Version 1.0.0 did not limit a new batch. */
const batchDelayMsMax = (release: string): number => (release === '1.0.0' ? 12_000 : 7_000)

export const EXCLUSIONS: readonly Exclusion[] = [
  {
    // Their values are clock times and revisions, which differ even between builds that behave alike.
    name: "new values of shoal's own headers, whose names begin with shoal-",
    matches: ({ kind, subject, isRemoved }) =>
      kind === 'header' && !isRemoved && subject?.startsWith('shoal-') === true,
  },
  {
    // A node adds these headers for 10 s after it has subscribed, so a call that starts a little later lacks them.
    name: 'the absence of the headers that announce a new subscription',
    matches: ({ kind, subject }) => kind === 'header' && HINT_HEADERS.some((name) => name === subject),
  },
  {
    // The comparison with 1.0.0 still checks that the tenant is the right one.
    name: 'corrected result: held and queued events keep the async context that 1.1.0 lost',
    matches: ({ kind, subject, isAdded }, _activity, _program, release) =>
      release === '1.1.0' && isAdded === true && (kind === 'context' || subject === 'tenant'),
  },
  {
    name: 'corrected result: publish waits where 1.1.0 dropped events because the queues were full',
    matches: ({ kind, subject, hasReleaseLost }, activity, { heapLimitMib, subscribers }, release) => {
      if (kind !== 'slower' || subject !== 'caller' || activity?.operation.kind !== 'event') return false
      const queuedMib = (subscribers.length * activity.count * activity.payloadBytes) / 2 ** 20
      return release === '1.1.0' && queuedMib > heapLimitMib / 8 && hasReleaseLost === true
    },
  },
  {
    name: 'remaining break: below 768 MiB of heap, publish holds fewer events for groups with retries',
    matches: ({ kind, subject }, activity, { heapLimitMib, subscribers }, release) => {
      if (kind !== 'failed' || subject !== 'OVERLOADED' || activity?.operation.kind !== 'event') return false
      const groups = subscribers.filter((subscriber) => subscriber.kind === 'group with retries').length
      const heldMib = (groups * activity.count * activity.payloadBytes) / 2 ** 20
      return isOlderRelease(release) && heapLimitMib < 768 && heldMib > (64 * heapLimitMib) / 768
    },
  },
  {
    name: 'the limit on low-priority calls: a batch starts slowly',
    matches: ({ addedMs = Number.POSITIVE_INFINITY }, activity, _program, release) =>
      isOlderRelease(release) && isBatch(activity) && addedMs <= batchDelayMsMax(release),
  },
  {
    name: 'the limit on low-priority calls: 4 in 600 batches may lose calls',
    shareOfBatchesMax: 4 / 600,
    matches: ({ kind, subject }, activity, _program, release) =>
      isOlderRelease(release) &&
      isBatch(activity) &&
      kind === 'failed' &&
      (subject === 'OVERLOADED' || subject === 'DEADLINE_EXCEEDED'),
  },
]
