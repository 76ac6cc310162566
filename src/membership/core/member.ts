/**
 * The data of a member: `MemberEntry` is the mutable entry in the member table, and `Member` is the frozen snapshot
 * that users see. Only `state/state.ts` changes the state of an entry.
 */

import { formatHostPort, type HostPort, ipFromBytes, isSameEndpoint } from '../../base/address.ts'
import { equalBytes } from '../../base/bytes.ts'
import type { Alive } from '../wire/messages.ts'
import { decodeTags, TAG_BOOT_ID, TAG_RPC_ADDRESS } from '../wire/tags.ts'

export type MemberState = 'alive' | 'suspect' | 'dead' | 'left'

/** A frozen snapshot of a member. */
export interface Member {
  readonly name: string
  /** `host:port` of its gossip endpoint. */
  readonly address: string
  readonly state: MemberState
  readonly incarnation: number
  readonly meta: Uint8Array
  /** The member's tags, decoded from `meta` in Serf's format. Names that begin with `_` are shoal's own. */
  readonly tags: Readonly<Record<string, string>>
  /** The `host:port` at which the member accepts calls. Undefined if it is not a shoal node. */
  readonly rpcAddress: string | undefined
  /** The smoothed round-trip time of probes, in ms. Undefined until the member has answered a direct probe. */
  readonly rtt: number | undefined
  /** Whether it answers over UDP: false while it answers only over TCP, undefined until either is known. */
  readonly udpReachable: boolean | undefined
  /**
   * True if the member is suspected but its OS still accepts connections, which means that its event loop is blocked or
   * its process is suspended. Absent otherwise.
   */
  readonly busy?: true
  /** When it entered this state, in ms since 1970. */
  readonly since: number
}

/** The fields with which a member describes itself in an `alive` message. */
export interface Identity {
  readonly addr: Uint8Array
  readonly port: number
  readonly meta: Uint8Array
  readonly vsn: Uint8Array
}

/** This node's own identity. Only `state/local-node.ts` changes it. */
export interface Self {
  readonly name: string
  identity: Identity
  /**
   * Starts as the boot time in seconds, so that a restarted node overrides what is known about its previous process.
   */
  incarnation: number
  leaving: boolean
}

/** An address as messages carry it. */
export type WireAddress = Pick<Identity, 'addr' | 'port'>

export function isSameAddress(a: WireAddress, b: WireAddress): boolean {
  return a.port === b.port && equalBytes(a.addr, b.addr)
}

/** The host is empty if the bytes are not an IP address. */
export function endpointOf({ addr, port }: WireAddress): HostPort {
  return { host: ipFromBytes(addr) ?? '', port }
}

/** An entry of the member table. It is mutable and never handed to users. All times are monotonic milliseconds. */
export interface MemberEntry extends HostPort {
  readonly name: string
  addr: Uint8Array
  host: string
  port: number
  meta: Uint8Array
  tags: Readonly<Record<string, string>>
  vsn: Uint8Array
  incarnation: number
  state: MemberState
  stateChangedAt: number
  /** When this node learned that the current process of the member had joined. */
  joinedAt: number
  /** When the member's process started, according to the member's own wall clock. */
  bootAt: number
  rtt: number | undefined
  /** The highest incarnation at which a name conflict was reported, so that each conflict is reported once. */
  claimedIncarnation: number
  udpReachable: boolean | undefined
  /** Rises with each probe that the member answers over TCP but not directly over UDP. Its next ack resets it. */
  udpFailureScore: number
  busy: boolean
  /**
   * When the member last answered a monitor ping. It is -Infinity unless this node has an open monitor connection to
   * it.
   */
  monitorAckAt: number
  /**
   * When the member last pinged this node. That shows a running process even if its advertised address is unreachable.
   */
  pingedUsAt: number
  /**
   * Whether the member has replied from its address to something that this node sent. Until then the entry may be
   * forged, and the address may belong to an uninvolved host.
   */
  validated: boolean
  /** The bytes of gossip that were sent to the address while it was not validated. */
  unvalidatedBytes: number
  /** The cached position on the ring that assigns monitors (`verify/ring.ts`). */
  ringPosition: number | undefined
  snapshot: Member | undefined
}

export function createEntry(name: string, identity: Identity, now: number): MemberEntry {
  const entry: MemberEntry = {
    name,
    addr: identity.addr,
    host: '',
    port: identity.port,
    meta: identity.meta,
    tags: {},
    vsn: identity.vsn,
    incarnation: -1, // lower than any incarnation that can be received
    state: 'dead',
    stateChangedAt: now,
    joinedAt: now,
    bootAt: now,
    rtt: undefined,
    claimedIncarnation: -1,
    udpReachable: undefined,
    udpFailureScore: 0,
    busy: false,
    monitorAckAt: Number.NEGATIVE_INFINITY,
    pingedUsAt: Number.NEGATIVE_INFINITY,
    validated: false,
    unvalidatedBytes: 0,
    ringPosition: undefined,
    snapshot: undefined,
  }
  adoptIdentity(entry, identity)
  return entry
}

/**
 * Copies address, meta and versions into the entry. The address bytes stay as received, because peers compare them
 * bytewise.
 */
export function adoptIdentity(entry: MemberEntry, identity: Identity): void {
  if (!isSameAddress(entry, identity)) {
    entry.validated = false
    entry.unvalidatedBytes = 0
    entry.udpReachable = undefined
    entry.udpFailureScore = 0
  }
  entry.addr = identity.addr
  entry.port = identity.port
  entry.host = ipFromBytes(identity.addr) ?? ''
  entry.meta = identity.meta
  entry.tags = decodeTags(identity.meta)
  entry.vsn = identity.vsn
  entry.snapshot = undefined
}

/** Returns the `alive` message that describes this member. */
export function aliveOf({ name: node, incarnation, addr, port, meta, vsn }: MemberEntry): Alive {
  return { type: 'alive', node, incarnation, addr, port, meta, vsn }
}

/** A shoal node has a boot id tag. Only shoal nodes get our user messages and user state. */
export function isShoalNode(entry: MemberEntry): boolean {
  return entry.tags[TAG_BOOT_ID] !== undefined
}

/** False for an entry that was just created, until a message about the member gives it an incarnation. */
export function isKnown(entry: MemberEntry): boolean {
  return entry.incarnation >= 0
}

export function isLive({ state }: Pick<Member, 'state'>): boolean {
  return state === 'alive' || state === 'suspect'
}

/** Whether the message changes the tags of a live member. */
export function changesTags(entry: MemberEntry, alive: Alive): boolean {
  return isLive(entry) && !equalBytes(entry.meta, alive.meta)
}

/**
 * Whether the highest protocol version of the member is at least `protocol`. memberlist enables features by this rule.
 */
export function supportsProtocol(entry: MemberEntry, protocol: number): boolean {
  return (entry.vsn[1] ?? 0) >= protocol
}

/**
 * Estimates a boot time from an incarnation, which a shoal node starts at its boot time. The peer's clock may be ahead.
 */
export function bootTimeOf(incarnation: number, wallOffsetMs: number, now: number): number {
  return Math.min(now, incarnation * 1_000 - wallOffsetMs)
}

const RTT_WEIGHT = 0.125 // the smoothing factor of TCP (RFC 6298)

function observeRtt(entry: MemberEntry, ms: number): void {
  entry.rtt = entry.rtt === undefined ? ms : entry.rtt + RTT_WEIGHT * (ms - entry.rtt)
  entry.snapshot = undefined
}

/** The total gossip that an unvalidated address may receive. A forged `alive` message can name any address. */
const UNVALIDATED_BYTES_MAX = 4_096

export function unvalidatedBudget({ unvalidatedBytes }: MemberEntry): number {
  return Math.max(0, UNVALIDATED_BYTES_MAX - unvalidatedBytes)
}

/** Records that the member replied from this address. Does nothing if the member has moved to another address since. */
export function validateAddress(entry: MemberEntry, at: HostPort): void {
  if (isSameEndpoint(entry, at)) entry.validated = true
}

/** Records an ack to a direct UDP ping after `ms`. Returns false and records nothing if the member has moved since. */
export function observeAck(entry: MemberEntry, at: HostPort, ms: number): boolean {
  if (!isSameEndpoint(entry, at)) return false
  entry.validated = true
  entry.udpReachable = true
  entry.udpFailureScore = 0
  observeRtt(entry, ms)
  return true
}

export function snapshotOf(entry: MemberEntry, wallOffsetMs: number): Member {
  entry.snapshot ??= Object.freeze({
    name: entry.name,
    address: formatHostPort(entry),
    state: entry.state,
    incarnation: entry.incarnation,
    meta: entry.meta,
    tags: entry.tags,
    rpcAddress: entry.tags[TAG_RPC_ADDRESS],
    rtt: entry.rtt,
    udpReachable: entry.udpReachable,
    ...(entry.busy ? { busy: true } : undefined),
    since: Math.round(entry.stateChangedAt + wallOffsetMs),
  })
  return entry.snapshot
}
