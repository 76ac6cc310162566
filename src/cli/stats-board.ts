/**
 * Collects the last minute of stats from every node, for `top` and `ui`. It subscribes to the stats stream of each live
 * node and resubscribes when a stream breaks. Responses are untrusted, so only plausible numbers are accepted.
 */

import { systemClock } from '../base/clock.ts'
import { isRpcError } from '../base/errors.ts'
import { NODE_MODULE } from '../base/names.ts'
import type { ClusterClient } from '../client/cluster-client.ts'
import type { Member } from '../membership/index.ts'
import type { NodeStats } from '../node/diagnostics/node-stats.ts'
import type { Rpc } from '../rpc/index.ts'
import { connectionBudget, DESCRIPTORS_SHORTAGE, isDescriptorShortage } from './descriptors.ts'
import {
  newestWithin,
  TRAFFIC_BYTES_MAX,
  TRAFFIC_WINDOW_MS,
  type TrafficSample,
  type Trial,
  tryParseTraffic,
  updateTrials,
} from './service-map/traffic-samples.ts'
import { pluralize } from './text.ts'
import { tryParseUnfinished } from './unfinished-calls.ts'

/** A node with its latest stats, or with the reason why there are none. */
export interface NodeRow {
  readonly name: string
  readonly state: string
  readonly stats: NodeStats | undefined
  /**
   * Why there are no stats: an error code such as UNAUTHORIZED, or SILENT, GARBLED or LEAVING. SKIPPED means that this
   * command has no file descriptor for the node. Undefined while stats arrive.
   */
  readonly missing: string | undefined
  /** The samples of the last minute, oldest first. */
  readonly samples?: readonly StatsSample[]
  /** The traffic of about the last ten seconds, oldest first. Undefined if the node reports none. */
  readonly traffic?: readonly TrafficSample[] | undefined
  readonly trials?: readonly Trial[] | undefined
}

export interface StatsSample {
  /** The time since the sample arrived. The sample covers the `spanMs` before its arrival. */
  readonly ageMs: number
  readonly spanMs: number
  readonly stats: NodeStats
}

interface StoredSample extends Omit<StatsSample, 'ageMs'> {
  /** The arrival time, on this process's monotonic clock. */
  readonly at: number
}

interface Subscription {
  /** The incarnation of the member when the stream was opened. It rises when the node restarts or refutes its death. */
  readonly incarnation: number | undefined
  stats: NodeStats | undefined
  missing: string | undefined
  /** When the stream last delivered stats, or was opened or closed. */
  updatedAt: number
  isOpen: boolean
  samples: readonly StoredSample[]
  traffic: readonly (TrafficSample & Pick<StoredSample, 'at'>)[]
  trials: readonly Trial[]
}

interface BoardOptions {
  /** Selects the nodes. The default is all nodes. */
  readonly isWanted?: (member: Member) => boolean
  /** Whether nodes also measure their traffic by service and method. The default is true. */
  readonly traffic?: boolean
  /** Called when a node first answers, and when it has had new failures, at most every `ERRORS_MS`. */
  readonly onErrors?: (name: string) => void
}

const INTERVAL_MS = 1_000
const UNRESPONSIVE_MS = 3_500
const ERRORS_MS = 2_500
const RETRY_MS = 5_000
/**
 * The most subscriptions that start at once. Thousands of TLS handshakes would block this process for so long that
 * healthy nodes would seem unresponsive.
 */
const STARTING_MAX = 100
/** A subscription counts as starting for at most this long, so that unresponsive nodes do not hold up the others. */
const STARTING_MS = 1_000
const HISTORY_MS = 60_000
/** The interval between the samples that the `recent` method of a node returns. */
const STEP_MS = 5_000
const SAMPLES_MAX = 80
/** Larger values are rejected, so that sums stay finite. */
const VALUE_MAX = 1e15

const NUMBER_FIELDS: readonly (keyof NodeStats)[] = [
  ...(['at', 'callsPerSecond', 'refusedPerSecond', 'failedPerSecond', 'inFlight', 'loopLagMs', 'loopBusy'] as const),
  ...(['madePerSecond', 'madeFailedPerSecond', 'madeStreamsFailedPerSecond', 'memoryBytes', 'memoryUsed'] as const),
]
/** These fields are `null` in an interval without calls. */
const PERCENTILE_FIELDS: readonly (keyof NodeStats)[] = ['p50Ms', 'p99Ms', 'madeP50Ms', 'madeP99Ms']

export class StatsBoard {
  readonly #client: ClusterClient
  readonly #rpc: Rpc
  readonly #signal: AbortSignal
  readonly #options: BoardOptions
  readonly #subscriptions = new Map<string, Subscription>()
  /** Each open subscription needs a connection. */
  readonly #openMax = connectionBudget()
  #openCount = 0
  /** The incarnation of each live member that is wanted. */
  #live: ReadonlyMap<string, number> = new Map()
  /** The start time of each subscription that is still connecting. */
  readonly #starting = new Map<Subscription, number>()
  /** The nodes that wait for their subscription to start. */
  #queue: string[] = []
  /** When the latest subscription to a new node started. */
  lastStartedAt: number = systemClock.monotonicMs()

  private constructor(client: ClusterClient, rpc: Rpc, signal: AbortSignal, options: BoardOptions) {
    this.#options = options
    this.#client = client
    this.#rpc = rpc
    this.#signal = signal
  }

  /** Subscribes to the live nodes that are wanted, by default all. The streams close when the signal is aborted. */
  static async open(client: ClusterClient, signal: AbortSignal, options: BoardOptions = {}): Promise<StatsBoard> {
    const board = new StatsBoard(client, await client.rpc(), signal, options)
    board.rows()
    return board
  }

  /** Returns one row for each wanted member that has not left. Also subscribes to new nodes and reopens streams. */
  rows(): NodeRow[] {
    const now = systemClock.monotonicMs()
    const { isWanted = () => true } = this.#options
    const live = new Map(this.#client.live.filter(isWanted).map(({ name, incarnation }) => [name, incarnation]))
    this.#live = live
    const broken = [...this.#subscriptions]
      .filter(([name, { isOpen }]) => live.has(name) && !isOpen)
      .filter(([name, { incarnation, updatedAt }]) => incarnation !== live.get(name) || now - updatedAt > RETRY_MS)
      .sort(([, a], [, b]) => a.updatedAt - b.updatedAt)
    const added = live.keys().filter((name) => !this.#subscriptions.has(name))
    this.#queue = [...added, ...broken.map(([name]) => name)]
    this.#startQueued()
    const unsubscribed = {
      stats: undefined,
      missing: this.#openCount < this.#openMax ? undefined : 'SKIPPED',
      updatedAt: now,
    }
    for (const [name, { isOpen, updatedAt }] of this.#subscriptions)
      if (!live.has(name) && !isOpen && now - updatedAt > HISTORY_MS) this.#subscriptions.delete(name)
    for (const subscription of this.#subscriptions.values()) this.#trimTraffic(subscription, now)
    return this.#client.members.filter(isWanted).flatMap(({ name, state }) => {
      if (state === 'left') return []
      const subscription = this.#subscriptions.get(name)
      const { stats, missing, updatedAt = now } = state === 'dead' ? {} : (subscription ?? unsubscribed)
      const isUnresponsive = now - updatedAt > UNRESPONSIVE_MS
      const samples = (subscription?.samples ?? []).map(({ at, ...sample }) => ({ ...sample, ageMs: now - at }))
      return {
        name,
        state,
        stats: isUnresponsive ? undefined : stats,
        missing: missing ?? (isUnresponsive ? 'SILENT' : undefined),
        samples: samples.filter(({ ageMs }) => ageMs < HISTORY_MS),
        traffic: subscription?.traffic.length === 0 ? undefined : subscription?.traffic,
        trials: subscription?.trials,
      }
    })
  }

  /** The memory that the traffic of one node may take. */
  #trafficShare(): number {
    return TRAFFIC_BYTES_MAX / Math.max(1, this.#subscriptions.size)
  }

  #trimTraffic(subscription: Subscription, now: number): void {
    const recent = subscription.traffic.filter(({ at }) => now - at < TRAFFIC_WINDOW_MS)
    subscription.traffic = newestWithin(recent, this.#trafficShare())
  }

  #startQueued(): void {
    const now = systemClock.monotonicMs()
    for (const [subscription, at] of this.#starting) if (now - at >= STARTING_MS) this.#starting.delete(subscription)
    const room = Math.min(STARTING_MAX - this.#starting.size, this.#openMax - this.#openCount)
    if (!this.#signal.aborted) for (const name of this.#queue.splice(0, room)) this.#subscribe(name, now)
  }

  #subscribe(name: string, now: number): void {
    const [former, incarnation] = [this.#subscriptions.get(name), this.#live.get(name)]
    if (former === undefined) this.lastStartedAt = now
    const subscription: Subscription = {
      incarnation,
      stats: undefined,
      missing: former?.incarnation === incarnation ? former?.missing : undefined,
      updatedAt: now,
      isOpen: true,
      samples: former?.samples ?? [],
      traffic: [],
      trials: [],
    }
    this.#subscriptions.set(name, subscription)
    this.#starting.set(subscription, now)
    this.#openCount++
    const startNext = (): void => {
      this.#starting.delete(subscription)
      this.#startQueued()
    }
    if (former === undefined) void this.#fetchHistory(name, subscription).then(startNext)
    void this.#read(name, subscription).finally(() => {
      subscription.isOpen = false
      subscription.stats = undefined
      subscription.updatedAt = systemClock.monotonicMs()
      this.#openCount--
      startNext()
    })
  }

  async #read(name: string, subscription: Subscription): Promise<void> {
    const options = { nodes: [name], timeout: Number.POSITIVE_INFINITY, signal: this.#signal }
    const request = { traffic: this.#options.traffic ?? true }
    let errors = { isDue: true, notBefore: 0 }
    try {
      for await (const response of this.#rpc.calls.streamCb(NODE_MODULE, 'figures', [INTERVAL_MS, request], options)) {
        const [stats, at] = [parseStats(response), systemClock.monotonicMs()]
        // The first sample after a stall covers the whole stall.
        const spanMs = Math.max(INTERVAL_MS, at - subscription.updatedAt)
        if (stats !== undefined)
          subscription.samples = [...subscription.samples, { at, spanMs, stats }].slice(-SAMPLES_MAX)
        const unfinished = tryParseUnfinished(Object(response).unfinished)
        const traffic = tryParseTraffic(Object(response).traffic, this.#trafficShare(), unfinished)
        if (traffic !== undefined) subscription.traffic = [...subscription.traffic, { ...traffic, at }]
        this.#trimTraffic(subscription, at)
        subscription.trials = updateTrials(subscription.trials, traffic?.rows ?? [], at)
        subscription.stats = stats
        subscription.missing = stats === undefined ? 'GARBLED' : undefined
        subscription.updatedAt = at
        errors.isDue ||= Boolean(stats?.failedPerSecond || stats?.madeFailedPerSecond)
        if (!errors.isDue || at < errors.notBefore) continue
        errors = { isDue: false, notBefore: at + ERRORS_MS }
        this.#options.onErrors?.(name)
      }
      subscription.missing = 'LEAVING'
    } catch (error) {
      if (!isRpcError(error)) subscription.missing = 'UNREACHABLE'
      else subscription.missing = isDescriptorShortage(error.message) ? 'SKIPPED' : error.code
    }
  }

  /** Fetches the stats of the minute before the subscription started. */
  async #fetchHistory(name: string, subscription: Subscription): Promise<void> {
    const askedAt = systemClock.monotonicMs()
    const options = { nodes: [name], timeout: RETRY_MS, signal: this.#signal }
    // A failure also shows up on the stream.
    const response: unknown = await this.#rpc.calls.callCb(NODE_MODULE, 'recent', [], options).catch(() => [])
    const steps = Array.isArray(response) ? response.slice(-HISTORY_MS / STEP_MS) : []
    // Timestamps are derived from the position in the list, because the node's clock may be wrong.
    const history = steps.flatMap((step, index) => {
      const stats = parseStats(step)
      return stats === undefined ? [] : { at: askedAt - (steps.length - 1 - index) * STEP_MS, spanMs: STEP_MS, stats }
    })
    subscription.samples = [...history, ...subscription.samples].slice(-SAMPLES_MAX)
  }
}

/** Explains why nodes were skipped. Returns undefined if none was. */
export function skippedNotice(rows: readonly NodeRow[]): string | undefined {
  const { length } = rows.filter(({ missing }) => missing === 'SKIPPED')
  return length === 0 ? undefined : `${pluralize(length, 'node')} skipped: ${DESCRIPTORS_SHORTAGE}`
}

/** Validates stats from a node. Returns undefined if a field is invalid. An invalid percentile becomes `null`. */
export function parseStats(response: unknown): NodeStats | undefined {
  if (typeof response !== 'object' || response === null) return undefined
  const fields = response as Readonly<Record<string, unknown>>
  const isValid = (value: unknown): boolean => typeof value === 'number' && value >= 0 && value <= VALUE_MAX
  if (typeof fields['version'] !== 'string' || !NUMBER_FIELDS.every((key) => isValid(fields[key]))) return undefined
  const numbers = [...NUMBER_FIELDS, ...PERCENTILE_FIELDS].map((key) => [
    key,
    isValid(fields[key]) ? fields[key] : null,
  ])
  return { version: fields['version'].slice(0, 64), ...Object.fromEntries(numbers) }
}
