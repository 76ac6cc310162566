/**
 * The types that pass between the pure registry and the node that drives it. Member states go in, and effects and
 * events come out.
 */
import type { Broadcast } from '../../base/gossip-payload.ts'
import type { Instance, RegistryRecord } from './record.ts'

/**
 * A change of one service instance. `up`: the instance can now be called. `update`: it can still be called, and its
 * details changed. `down`: it can no longer be called. With `down`, `instance` has the new status, or its last known
 * state if its node is gone.
 */
export interface RegistryEvent {
  readonly type: 'up' | 'down' | 'update'
  readonly instance: Instance
}

export type RegistryEffect =
  /** Gossip these bytes. */
  | { readonly type: 'broadcast'; readonly broadcast: Broadcast }
  /** Start an exchange with this member, which has changes that gossip did not deliver. */
  | { readonly type: 'sync'; readonly node: string }
  /** Send these bytes to this member only, over TCP, or over UDP if `mayBeLost` is set. */
  | { readonly type: 'send'; readonly node: string; readonly bytes: Uint8Array; readonly mayBeLost?: true }
  | {
      readonly type: 'event'
      readonly event: RegistryEvent
      /** @internal Marks an update in which the weight of the instance rose from 0, or its first large `meta` arrived. */
      readonly isCallableAgain?: true
    }

/**
 * A member as the membership layer sees it. The state is `gone` once the member has been removed from the member list.
 */
export interface MemberView {
  readonly name: string
  /** From the tag `_b`. `undefined` if the node does not run shoal, or is dead and its tags are unknown. */
  readonly bootId: string | undefined
  readonly state: 'alive' | 'suspect' | 'dead' | 'left' | 'gone'
  /** From the tag `_rpc`. Without it the node's services cannot be called, so they are not listed. */
  readonly rpcAddress: string | undefined
  /** From the tag `_z`. */
  readonly zone?: string | undefined
}

/** An instance that a call can be sent to. */
export interface ServiceEndpoint {
  readonly node: string
  readonly bootId: string
  /** `host:port` at which the node accepts calls. */
  readonly address: string
  readonly local: boolean
  /** The version of the service on that node, or `undefined` if the node does not list the service. */
  readonly version: string | undefined
  /** @internal The method options in the contract of the instance, or `undefined` if it is not known to have a contract. */
  readonly announced?: RegistryRecord['announced']
}
