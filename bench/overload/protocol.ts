/** The messages between the suite `overload` and its worker processes. Instants are on the machine's monotonic clock. */
import type { Profile } from '../lib/options.ts'
import type { HandlerName, System } from './grid.ts'
import type { CallRecord } from './score.ts'

export interface Setup {
  readonly system: System
  /** The entry file of the build of shoal that this process uses. */
  readonly library: string
  readonly cluster: string
  readonly profile: Profile
  readonly seeds: readonly string[]
  readonly name: string
}

export interface Instance {
  readonly name: string
  readonly address: string
}

/** The service of one cell. No two cells share a service name or an instance. */
export interface Target {
  readonly service: string
  readonly instances: readonly Instance[]
}

export interface Load {
  readonly target: Target
  readonly startAt: number
  /** Consecutive phases: calls per second from this process, and the end of the phase in ms after `startAt`. */
  readonly phases: readonly { readonly rate: number; readonly untilMs: number }[]
  readonly timeoutMs: number
  readonly seed: number
}

export interface Work {
  /** Handlers that were started, including those whose caller had given up. */
  readonly runs: number
  /** Calls per second, from the mean service time under load. Absent if no handler completed. */
  readonly capacity?: number
}

export interface OverloadRequests {
  /** Starts one instance. Returns its capacity in calls per second, measured while it is idle. */
  serve(setup: Setup, service: string, handler: HandlerName): Promise<Instance & { readonly capacity: number }>
  /** From this instant on the handler returns immediately, so that a backlog does not delay the next cell. */
  stopWorkAt(at: number): Promise<void>
  work(): Promise<Work>
  /** Starts callers, and returns the seeds of their cluster. */
  startCallers(setup: Setup, count: number): Promise<readonly string[]>
  /** Connects every caller to every instance, without running the handler. */
  connect(target: Target): Promise<void>
  /** Waits until no caller of this process has updates left to gossip, for at most `limitMs`. */
  settle(limitMs: number): Promise<void>
  load(load: Load): Promise<readonly CallRecord[]>
  close(): Promise<void>
}
