/**
 * Encodes and parses the subscription list that a node announces to the cluster. The list is the `meta` of a built-in
 * service and has one entry per pair of pattern and group. The registry gossips that service like any other, which is
 * how publishers learn where to send an event.
 */
import { addCount } from '../../base/counters.ts'
import { ShoalError } from '../../base/errors.ts'
import { nameProblem } from '../../base/names.ts'
import type { ServiceMeta } from '../../registry/index.ts'
import { patternProblem } from '../event-name.ts'
import { NO_GROUP, type PatternEntry } from './pattern-tree.ts'

/** The maximum number of distinct pairs of pattern and group that one node can announce. */
const SUBSCRIPTIONS_MAX = 10_000
/** A list of this estimated size certainly fits into the 1 MiB of a service's metadata. */
const SAFE_BYTES_MAX = 2 ** 20 - 1_024
/** The most that MessagePack adds to the pattern and the group of an entry. */
const ENTRY_BYTES = 6
/** The upper limit of the `retries` option. */
export const RETRIES_MAX = 100

/** One entry of a node's subscription list. */
export interface AnnouncedSubscription extends PatternEntry {
  /** How many times an event is redelivered to the group after a failed attempt. */
  readonly retries: number
}

/**
 * Builds the service metadata that announces these subscriptions. `version` must increase with every list, even across
 * restarts of the node. Throws TOO_LARGE if there are too many subscriptions.
 */
export function encodeSubscriptions(subscriptions: Iterable<AnnouncedSubscription>, version: number): ServiceMeta {
  const pairs = new Map<string, AnnouncedSubscription>()
  for (const subscription of subscriptions) {
    const key = keyOf(subscription)
    if (subscription.retries >= (pairs.get(key)?.retries ?? 0)) pairs.set(key, subscription)
  }
  if (pairs.size > SUBSCRIPTIONS_MAX) throw tooManySubscriptions()
  const events = Array.from(pairs.values(), ({ pattern, group, retries }) =>
    retries === 0 ? [pattern, group] : [pattern, group, retries],
  )
  return { events, version }
}

/** Tracks the size of a node's list, so that a subscription can be checked against the limits without encoding the list. */
export class ListSize {
  readonly #counts = new Map<string, number>()
  #bytes = 0

  /** Returns whether the registry will certainly accept the list with this entry. */
  add(entry: PatternEntry): boolean {
    if (addCount(this.#counts, keyOf(entry), 1) === 1) this.#bytes += bytesOf(entry)
    const isValid = [entry.pattern, entry.group].every((text) => text.isWellFormed() && !text.startsWith('\ufeff'))
    return isValid && this.#counts.size <= SUBSCRIPTIONS_MAX && this.#bytes <= SAFE_BYTES_MAX
  }

  remove(entry: PatternEntry): void {
    if (addCount(this.#counts, keyOf(entry), -1) === 0) this.#bytes -= bytesOf(entry)
  }
}

function bytesOf({ pattern, group }: PatternEntry): number {
  return Buffer.byteLength(pattern + group) + ENTRY_BYTES
}

/** The size limit is that of any service's metadata, which the receivers of the list also enforce. */
export function tooManySubscriptions(cause?: unknown): ShoalError {
  const limit = `a node can subscribe to at most ${SUBSCRIPTIONS_MAX} different combinations of pattern and group, which may take 1 MiB together`
  return new ShoalError('TOO_LARGE', `${limit}; use one pattern with * for several events, or shorter names`, { cause })
}

/** Identifies a pair of pattern and group. The key is unambiguous, because a pattern has no empty segment. */
export function keyOf({ pattern, group }: PatternEntry): string {
  return group === NO_GROUP ? pattern : `${pattern}..${group}`
}

interface SubscriptionList {
  readonly subscriptions: AnnouncedSubscription[]
  /** The number of entries that were invalid or exceeded the limit. */
  readonly malformed: number
  /** The version of the list, or 0 if the node sent none. */
  readonly version: number
}

export function parseSubscriptions({ events, version }: ServiceMeta): SubscriptionList {
  const listVersion = typeof version === 'number' ? version : 0
  if (!Array.isArray(events)) return { subscriptions: [], malformed: 1, version: listVersion }
  const subscriptions = events
    .slice(0, SUBSCRIPTIONS_MAX)
    .map(tryParseEntry)
    .filter((entry) => entry !== undefined)
  return { subscriptions, malformed: events.length - subscriptions.length, version: listVersion }
}

function tryParseEntry(pair: unknown): AnnouncedSubscription | undefined {
  const [pattern, group, retries]: readonly unknown[] = Array.isArray(pair) ? pair : []
  const isGroup = group === NO_GROUP || nameProblem(group) === undefined
  if (patternProblem(pattern) !== undefined || !isGroup) return undefined
  const isRetried = group !== NO_GROUP && Number.isInteger(retries) && (retries as number) > 0
  return {
    pattern: pattern as string,
    group: group as string,
    retries: isRetried ? Math.min(retries as number, RETRIES_MAX) : 0,
  }
}
