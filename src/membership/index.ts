/** The membership module, as the other modules of shoal import it. */

export type { PayloadHandler } from '../base/gossip-payload.ts'
export type { AdmissionHooks, HookVerdict } from './admission/hooks.ts'
export { type FollowOptions, followAddress, type MaybeFound } from './advertise/follow.ts'
export { isLocalAddress, isLoopback, isWildcard, sourceAddressFor } from './advertise/interfaces.ts'
export {
  adviceForInterface,
  hasHostName,
  type ResolvedAddress,
  reaches,
  resolveAdvertise,
  resolveBind,
  resolveNetwork,
  untilBindable,
} from './advertise/resolve.ts'
export { broadcastRoom, DEFAULT_PORT } from './binding.ts'
export { type DelegateProtocol, PROFILES, type Profile, resolveSwimConfig, type SwimConfig } from './core/config.ts'
export type { JoinResult, MemberEvent, MemberEventType, MergeRequest, Notice } from './core/effects.ts'
export type { Member, MemberState } from './core/member.ts'
export { faultOf, missingAddress } from './fault.ts'
export { Membership } from './membership.ts'
export { type GossipKey, Keyring, type KeyringControl } from './net/keyring.ts'
export type { MembershipOptions, MembershipStats } from './options.ts'
export type { PingOptions } from './pending-pings.ts'
export type { Resolver, SrvTarget } from './seeds/resolver.ts'
export { explainResults, type SeedSource, type Seeds } from './seeds/seed.ts'
export { splitSeeds } from './seeds/seed-list.ts'
export { hostsOfSeeds } from './seeds/seed-lookup.ts'
export { TAG_BOOT_ID, TAG_RPC_ADDRESS, TAG_ZONE } from './wire/tags.ts'
