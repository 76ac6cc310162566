/** The membership module, as the other modules of shoal import it. */

export type { PayloadHandler } from '../base/gossip-payload.js'
export type { AdmissionHooks, HookVerdict } from './admission/hooks.js'
export { type FollowOptions, followAddress, type MaybeFound } from './advertise/follow.js'
export { isLocalAddress, isLoopback, isWildcard, sourceAddressFor } from './advertise/interfaces.js'
export {
  adviceForInterface,
  hasHostName,
  type ResolvedAddress,
  reaches,
  resolveAdvertise,
  resolveBind,
  resolveNetwork,
  untilBindable,
} from './advertise/resolve.js'
export { broadcastRoom, DEFAULT_PORT } from './binding.js'
export { type DelegateProtocol, PROFILES, type Profile, resolveSwimConfig, type SwimConfig } from './core/config.js'
export type { JoinResult, MemberEvent, MemberEventType, MergeRequest, Notice } from './core/effects.js'
export type { Member, MemberState } from './core/member.js'
export { faultOf, missingAddress } from './fault.js'
export { Membership } from './membership.js'
export { type GossipKey, Keyring, type KeyringControl } from './net/keyring.js'
export type { MembershipOptions, MembershipStats } from './options.js'
export type { PingOptions } from './pending-pings.js'
export type { Resolver, SrvTarget } from './seeds/resolver.js'
export { explainResults, type SeedSource, type Seeds } from './seeds/seed.js'
export { splitSeeds } from './seeds/seed-list.js'
export { hostsOfSeeds } from './seeds/seed-lookup.js'
export { TAG_BOOT_ID, TAG_RPC_ADDRESS, TAG_ZONE } from './wire/tags.js'
