/**
 * The IPC messages between the benchmark and `worker.ts`: requests, their results, and the observations that a worker
 * sends by itself.
 */
import type { SelectionPolicy } from '../../src/base/service-types.ts'
import type { Profile } from './options.ts'

export interface WorkerOptions {
  readonly name: string
  readonly cluster: string
  readonly bind: string
  readonly seeds: readonly string[]
  readonly profile: Profile
  /** Services provided as soon as the node is up. */
  readonly services: readonly string[]
  /** The worker reports `complete` when it first sees this many live members. */
  readonly expected?: number
  readonly keys?: readonly string[]
  /** Microseconds of CPU time added to every handler. */
  readonly handicapUs: number
}

export interface Started {
  readonly calledAt: number
  readonly readyAt: number
  readonly address: string
  readonly servicesSeen: number
}

/** Closed-loop load: `inFlight` calls run concurrently, and each new call starts when another one returns. */
export interface ClosedLoad {
  readonly what: CallShape
  /** The nodes to call. By default any instance is used, and the local instance is preferred. */
  readonly nodes?: readonly string[]
  /** The selection policy. It applies only to `small` calls. */
  readonly policy?: SelectionPolicy
  readonly service: string
  readonly inFlight: number
  readonly durationMs: number
  readonly warmupMs: number
  /** Continuous background traffic on the same connection: 64 MiB streams, or 16 MiB arguments. */
  readonly background?: 'stream' | 'values'
}

/**
 * `small` echoes a small object, and `all` sends that object to every instance. `bytes` echoes a byte array, and
 * `stream` reads a stream of byte arrays.
 */
export type CallShape =
  | { readonly kind: 'small' | 'all' }
  | { readonly kind: 'bytes'; readonly bytes: number }
  | { readonly kind: 'stream'; readonly items: number; readonly bytes: number }

/** Open-loop load: calls start at a fixed rate, whether or not earlier calls have returned. */
export interface OpenLoad {
  readonly service: string
  readonly perSecond: number
  readonly durationMs: number
  /** Results are grouped into windows of this length, by the time at which each call was scheduled. */
  readonly windowMs: number
  readonly idempotent: boolean
  readonly timeoutMs: number
}

/** Latencies in microseconds, as percentiles of one histogram. */
export interface Latencies {
  readonly count: number
  readonly errors: number
  readonly seconds: number
  readonly percentiles: readonly (readonly [percentile: number, us: number])[]
  /** The throughput of the payload, or of the background traffic if there is any. */
  readonly mibPerSecond?: number
}

/** The subscribers of one process. They subscribe to consecutive topics, starting at `first` and wrapping around. */
export interface SubscriberPlan {
  readonly first: number
  readonly subscribers: number
  readonly topics: number
  /** Whether all subscribers belong to one group. */
  readonly grouped: boolean
}

export interface EventLoad {
  readonly topics: number
  /** The number of subscribers that should receive each event. */
  readonly receivers: number
  /** The publish rate, or `undefined` to publish as fast as possible. */
  readonly perSecond: number | undefined
  readonly durationMs: number
}

export interface PublishResult {
  readonly published: number
  /** The number of expected deliveries that did not happen. */
  readonly missed: number
  readonly seconds: number
}

/** The duration and outcome of a single call. */
export interface SingleCall {
  readonly ms: number
  readonly error: string | undefined
}

/** Counters since the start of the process. */
export interface Usage {
  readonly at: number
  readonly cpuMs: number
  readonly rssBytes: number
  readonly packetsSent: number
  readonly packetsReceived: number
  readonly bytesSent: number
  readonly bytesReceived: number
}

/** An event that a worker observed, with its time on the machine's monotonic clock. */
export interface Observation {
  /** For example `join n7`, `dead n7`, `up late-3` or `complete`. */
  readonly what: string
  readonly at: number
}

export type ServiceChange = 'provide' | 'pause' | 'meta' | 'withdraw'

/** The requests that a worker handles. `service` and `leave` return the time just before the change began. */
export interface WorkerRequests {
  start(options: WorkerOptions): Promise<Started>
  service(change: ServiceChange, service: string): Promise<number>
  leave(): Promise<number>
  /** Waits until the gossip queues stay empty. Returns false if that takes longer than `limitMs`. */
  waitForIdleGossip(limitMs: number): Promise<boolean>
  usage(): Promise<Usage>
  closedLoad(load: ClosedLoad): Promise<Latencies>
  /** One histogram for each window. */
  openLoad(load: OpenLoad): Promise<readonly Latencies[]>
  callOnce(service: string, nodes: readonly string[]): Promise<SingleCall>
  /**
   * Makes up to `count` idempotent calls with default options, one after another. Returns the first call that fails or
   * takes `delayedMs`, or else the last call.
   */
  callUntilDelayed(service: string, count: number, delayedMs: number): Promise<SingleCall>
  /** Waits until exactly `count` instances are listed. Returns false if that takes longer than ten seconds. */
  waitForInstances(service: string, count: number): Promise<boolean>
  /** Enables the node's metrics. */
  enableMetrics(): Promise<void>
  /** Blocks the event loop for `blockedMs` in every period from now on. A `blockedMs` of 0 stops the blocking. */
  block(blockedMs: number, periodMs: number): Promise<void>
  /** Replies, and then blocks the event loop without using the CPU, until stdin delivers a byte or closes. */
  freeze(): Promise<void>
  subscribe(plan: SubscriberPlan): Promise<void>
  /** Returns the latencies from scheduled publish to handler, for the events received since the previous request. */
  takeReceived(): Promise<Pick<Latencies, 'count' | 'percentiles'>>
  waitForSubscribers(load: EventLoad): Promise<void>
  publish(load: EventLoad): Promise<PublishResult>
  close(): Promise<void>
}
