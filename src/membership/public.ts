/** The public names of `shoal/membership`. */

export type { Broadcast, PayloadHandler, Verdict } from '../base/gossip-payload.js'
export type { AdmissionHooks, HookVerdict } from './admission/hooks.js'
export { type DelegateProtocol, PROFILES, type Profile, resolveSwimConfig, type SwimConfig } from './core/config.js'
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
export { Membership } from './membership.js'
export { type GossipKey, Keyring, type KeyringControl } from './net/keyring.js'
export type { LeaveResult, MembershipOptions, MembershipStats } from './options.js'
export type { PingOptions } from './pending-pings.js'
export type { Resolver, SrvTarget } from './seeds/resolver.js'
export type { SeedSource, Seeds } from './seeds/seed.js'
export { Swim } from './swim.js'
export { TAG_BOOT_ID, TAG_RPC_ADDRESS, TAG_ZONE } from './wire/tags.js'
