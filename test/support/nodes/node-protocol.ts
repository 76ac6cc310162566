/**
 * The requests that a test can send to a node process, and their results. All values are plain data, because IPC uses
 * JSON.
 */
import type { CallCbOptions, FailedAttempt, MemberEventType, NodeInspection, NodeOptions } from '../../../src/index.ts'
import type { LoadPlan, LoadTally } from './ledger.ts'
import type { PeerLoss } from './peer-watch.ts'
import type { SeedScript } from './scripted-seeds.ts'

export interface NodeRequests {
  start(options: NodeOptions, script?: SeedScript): Promise<{ address: string; rpcAddress: string }>
  /** Changes the answer of the seed script. */
  publishSeeds(addresses: readonly string[]): Promise<void>
  /**
   * Provides a service whose `who()` returns the node's name and pid, and whose `work(ms)` returns the name after `ms`.
   */
  provide(service: string, options?: { readonly version: string }): Promise<void>
  call(service: string, method: string, args: readonly unknown[]): Promise<unknown>
  /** Makes one call with options. A failure is returned as a result instead of being thrown. */
  attempt(
    service: string,
    method: string,
    args: readonly unknown[],
    options: Pick<CallCbOptions, 'timeout' | 'nodes' | 'localFirst'>,
  ): Promise<AttemptResult>
  /** Calls `work` in a loop until `stopLoop`. */
  startLoop(plan: LoopPlan): Promise<void>
  tally(): Promise<Tally>
  stopLoop(): Promise<Tally>
  /** Provides the ledger, which writes into this folder. */
  provideLedger(folder: string): Promise<void>
  /** See `event-logs.ts`. */
  hearTicks(folder: string, group: string | undefined): Promise<void>
  mailOrders(folder: string): Promise<void>
  /** Calls the ledger on any node until `stopLoad`. */
  startLoad(plan: LoadPlan): Promise<void>
  stopLoad(): Promise<LoadTally>
  /** Records this node's connections and calls to a peer that is about to be killed, until `peerLoss`. */
  watchPeer(name: string): Promise<void>
  peerLoss(): Promise<PeerLoss>
  view(): Promise<View>
  /** Returns the member events and faults that the node has emitted since it started. */
  heard(): Promise<EmittedEvents>
  join(seeds: readonly string[]): Promise<void>
  inspect(): Promise<NodeInspection>
  /** Returns the resident memory of the process, after a garbage collection. */
  memory(): Promise<number>
  leave(): Promise<void>
  close(): Promise<void>
}

export interface LoopPlan {
  readonly service: string
  /** The number of concurrent loops. */
  readonly lanes: number
  /** How long the handler works on each call. */
  readonly workMs: number
  readonly timeoutMs: number
}

export type AttemptResult =
  { readonly ok: true; readonly value: unknown; readonly tookMs: number } | ({ readonly ok: false } & LoopFailure)

export interface EmittedEvents {
  /** `at` is wall-clock time in ms, which is comparable between the processes of one machine. */
  readonly members: readonly { readonly type: MemberEventType; readonly name: string; readonly at: number }[]
  readonly faults: readonly string[]
  /** The gossip and RPC addresses in all member events, without duplicates. */
  readonly addresses: readonly string[]
}

/** One call that failed. */
export interface LoopFailure {
  readonly code: string
  readonly message: string
  readonly executed: string
  readonly node: string | undefined
  readonly attempts: readonly FailedAttempt[]
  readonly tookMs: number
}

export interface Tally {
  readonly started: number
  /** The number of answers from each node. */
  readonly answered: Readonly<Record<string, number>>
  /** The number of answers that came from a node other than the first candidate. */
  readonly failedOver: number
  readonly failures: readonly LoopFailure[]
}

export interface View {
  /** The state of each member, by name. */
  readonly members: Readonly<Record<string, string>>
  /** The sorted names of the nodes that run each service. */
  readonly services: Readonly<Record<string, readonly string[]>>
}
