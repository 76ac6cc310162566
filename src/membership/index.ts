/** The entry point of the membership module, which tracks the nodes of the cluster and detects their failures. */

export type { Broadcast, PayloadHandler, Verdict } from '../base/gossip-payload.js'
export type { AdmissionHooks, HookVerdict } from './admission/hooks.js'
export { type MaybeFound, untilFound } from './advertise/follow.js'
export { isLocalAddress, isLoopback, isWildcard } from './advertise/interfaces.js'
export {
  type ResolvedAddress as ToldAddress,
  resolveAdvertise,
  resolveBind,
  untilBindable,
} from './advertise/resolve.js'
export { broadcastRoom } from './binding.js'
export type { DelegateProtocol, Profile, SwimConfig } from './core/config.js'
export { PROFILES, resolveSwimConfig } from './core/config.js'
export type {
  Effect,
  JoinResult,
  MemberEvent,
  MemberEventType,
  MergeRequest,
  Notice,
  Question,
} from './core/effects.js'
export type { Member, MemberState } from './core/member.js'
export type { SwimOptions, SwimStats } from './core/swim-contract.js'
export { faultOf, missingAddress } from './fault.js'
export { Membership } from './membership.js'
export { type GossipKey, Keyring, type KeyringControl } from './net/keyring.js'
export type { LeaveResult, MembershipOptions, MembershipStats } from './options.js'
export type { PingOptions } from './pending-pings.js'
export type { Resolver, SrvTarget } from './seeds/resolver.js'
export type { SeedSource, Seeds } from './seeds/seed.js'
export { explainResults, NO_OTHER_NODE } from './seeds/seed.js'
export { splitSeeds } from './seeds/seed-list.js'
export { hostsOfSeeds } from './seeds/seed-lookup.js'
export { Swim } from './swim.js'
export { TAG_BOOT_ID, TAG_RPC_ADDRESS, TAG_ZONE } from './wire/tags.js'
