/**
 * The data that a simulated cluster exposes: a stream of observations while it runs, and snapshots of every node's
 * view. The invariant checkers depend on nothing else, so a test can feed them a history that no correct cluster would
 * produce.
 */
import type { MemberEventType } from '../../src/membership/core/effects.ts'
import type { MemberState } from '../../src/membership/core/member.ts'
import type { SwimStats } from '../../src/membership/core/swim-contract.ts'

/** Each start of a process is called a life. The boot id identifies a life, but it may be raised during one. */
interface NodeObservation {
  readonly at: number
  readonly node: string
  readonly boot: string
}

export interface MemberObservation {
  readonly type: 'member'
  readonly at: number
  readonly observer: string
  readonly observerLife: number
  readonly observerBoot: string
  /** `raise` stands for a change that emits no event, such as a higher incarnation. */
  readonly event: MemberEventType | 'raise'
  readonly member: string
  readonly boot: string
  readonly state: MemberState
  readonly incarnation: number
  /** The member's address and metadata, as one string. */
  readonly identity: string
}

export type Observation =
  | ({ readonly type: 'boot'; readonly life: number } & NodeObservation)
  /** The node learned of a higher boot id for its name and raised its own above it. */
  | ({ readonly type: 'raised-boot' } & NodeObservation)
  | ({ readonly type: 'crash'; readonly life: number } & NodeObservation)
  /** The node has started to leave, and still answers for a while. */
  | ({ readonly type: 'leave' } & NodeObservation)
  /** The node has announced its leave and closed its sockets. */
  | ({ readonly type: 'gone'; readonly life: number } & NodeObservation)
  /** The node's own member entry was created or has changed, through a refutation or new tags. */
  | ({
      readonly type: 'own'
      readonly life: number
      readonly incarnation: number
      readonly state: MemberState
      readonly identity: string
    } & NodeObservation)
  | MemberObservation
  | {
      readonly type: 'packet'
      readonly at: number
      readonly node: string
      readonly life: number
      readonly bytes: number
    }
  | { readonly type: 'stats'; readonly at: number; readonly node: string; readonly stats: NodeStats }
  | {
      readonly type: 'service'
      readonly at: number
      readonly observer: string
      readonly event: 'up' | 'down' | 'update'
      readonly service: string
      readonly node: string
    }

export type Observer = (observation: Observation) => void

export interface NodeStats {
  readonly swim: SwimStats
  readonly members: number
  /** The number of registry messages that were dropped as invalid. */
  readonly registryDrops: number
}

export interface MemberSeen {
  readonly name: string
  readonly boot: string
  readonly state: MemberState
  readonly incarnation: number
}

export interface NodeSnapshot {
  readonly name: string
  readonly boot: string
  readonly phase: 'running' | 'crashed' | 'left'
  /** The services that this node provides. */
  readonly provided: readonly string[]
  /** This node's member list. It is empty unless the node is running. */
  readonly members: readonly MemberSeen[]
  /** The providers of each service, as this node sees them. It is empty unless the node is running. */
  readonly services: ReadonlyMap<string, readonly string[]>
  readonly stats: NodeStats | undefined
}

export interface ClusterSnapshot {
  readonly at: number
  readonly nodes: readonly NodeSnapshot[]
}
