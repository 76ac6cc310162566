/**
 * Encodes and decodes the few Serf messages that we need: join and leave intents, relayed query responses, and the
 * parts of an agent's push/pull state that hold its Lamport time and the status of one member.
 */

import { type HostPort, ipFromBytes } from '../../base/address.js'
import { NAME_BYTES_MAX } from '../../base/names.js'
import type { WireDrop } from '../wire/messages.js'
import { MsgpackReader, structSchema } from '../wire/msgpack-reader.js'
import { MsgpackWriter } from '../wire/msgpack-writer.js'

/** First byte of a user message or user state. */
const SERF_TYPE = { leave: 0, join: 1, pushPull: 2, queryResponse: 5, relay: 9 } as const
/** Serf uses 64 bits. No cluster reaches this time, and a JavaScript number would lose digits above it. */
export const LAMPORT_TIME_MAX: number = 2 ** 53 - 2
/** A state with more names than this is rejected. */
const STATE_NAMES_MAX = 65_536
/** Limit on the values skipped in the recent user events: 512 slots of several events each. */
const STATE_SKIPPED_MAX = 65_536

const INTENT = structSchema('LTime', 'Node', 'Prune')
const RELAY = structSchema('DestAddr', 'DestName')
const UDP_ADDRESS = structSchema('IP', 'Port', 'Zone')
const STATE = structSchema('LTime', 'StatusLTimes', 'LeftMembers', 'EventLTime', 'Events', 'QueryLTime')

/** Says that `node` joined or is about to leave, at a Lamport time. */
export interface SerfIntent {
  readonly kind: 'join' | 'leave'
  readonly time: number
  readonly node: string
}

interface SerfState {
  /** The agent's clock: no message with this time has been sent yet. */
  readonly time: number
  /** The time that the agent has recorded for the requested name, or 0. */
  readonly statusTime: number
  /** Whether the agent lists the name as having left. */
  readonly hasLeft: boolean
}

/** An agent's query response, which is sent through us in case the direct packet is lost. */
export interface RelayedAnswer {
  readonly to: HostPort
  /** The payload of the user message to send there. */
  readonly answer: Uint8Array
}

const writer = new MsgpackWriter()
const reader = new MsgpackReader()

/** The payload of a user message, without membership's type byte. */
export function encodeSerfIntent({ kind, time, node }: SerfIntent): Uint8Array {
  writer.begin()
  writer.byte(SERF_TYPE[kind])
  writer.mapHead(kind === 'leave' ? 3 : 2)
  writer.text('LTime')
  writer.uint(time)
  writer.text('Node')
  writer.text(node)
  if (kind === 'leave') {
    writer.text('Prune')
    writer.bool(false)
  }
  return writer.finish()
}

/**
 * Returns the intent in a user message, a drop reason if it is invalid, or undefined if the message is not an intent.
 */
export function tryDecodeSerfIntent(bytes: Uint8Array): SerfIntent | { readonly drop: WireDrop } | undefined {
  const kind = bytes[0] === SERF_TYPE.leave ? 'leave' : bytes[0] === SERF_TYPE.join ? 'join' : undefined
  if (kind === undefined) return undefined
  let time = 0
  let node = ''
  reader.open(bytes, 1)
  reader.openStruct()
  for (let key = reader.nextField(INTENT); key !== undefined; key = reader.nextField(INTENT)) {
    if (key === 'LTime') time = reader.readUint(LAMPORT_TIME_MAX)
    else if (key === 'Node') node = reader.readText(NAME_BYTES_MAX)
    else reader.readBool()
  }
  const drop = reader.error()
  return drop === undefined ? { kind, time, node } : { drop }
}

/** Returns the response to forward, a drop reason if it is invalid, or undefined if the message is of another type. */
export function tryDecodeRelayedAnswer(bytes: Uint8Array): RelayedAnswer | { readonly drop: WireDrop } | undefined {
  if (bytes[0] !== SERF_TYPE.relay) return undefined
  let addressAt = bytes.length
  reader.open(bytes, 1)
  reader.openStruct()
  for (let key = reader.nextField(RELAY); key !== undefined; key = reader.nextField(RELAY)) {
    if (key === 'DestAddr') addressAt = reader.position()
    reader.skip()
  }
  const drop = reader.error()
  if (drop !== undefined) return { drop }
  const answer = bytes.subarray(reader.position())
  const to = tryReadAddress(bytes, addressAt)
  return to === undefined || answer[0] !== SERF_TYPE.queryResponse ? { drop: 'bad-record' } : { to, answer }
}

/** Reads Go's `net.UDPAddr`. */
function tryReadAddress(bytes: Uint8Array, start: number): HostPort | undefined {
  let host: string | undefined
  let port = 0
  reader.open(bytes, start)
  reader.openStruct()
  for (let key = reader.nextField(UDP_ADDRESS); key !== undefined; key = reader.nextField(UDP_ADDRESS)) {
    if (key === 'IP') host = ipFromBytes(reader.readView(16))
    else if (key === 'Port') port = reader.readUint(0xffff)
    else reader.skip()
  }
  return host === undefined || reader.error() !== undefined ? undefined : { host, port }
}

/**
 * What an agent's user state says about `name`, the reason if it is invalid, or undefined if it is not an agent's
 * state.
 */
export function tryDecodeSerfState(
  bytes: Uint8Array,
  name: string,
): SerfState | { readonly drop: WireDrop } | undefined {
  if (bytes[0] !== SERF_TYPE.pushPull) return undefined
  let time = 0
  let statusTimesAt: number | undefined
  let leftAt: number | undefined
  reader.open(bytes, 1, STATE_SKIPPED_MAX)
  reader.openStruct()
  for (let key = reader.nextField(STATE); key !== undefined; key = reader.nextField(STATE)) {
    if (key === 'StatusLTimes') statusTimesAt = reader.position()
    else if (key === 'LeftMembers') leftAt = reader.position()
    if (key === 'LTime') time = reader.readUint(LAMPORT_TIME_MAX)
    else reader.skip()
  }
  const drop = reader.error()
  if (drop !== undefined) return { drop }
  const statusTime = statusTimesAt === undefined ? 0 : readTimeOf(name, bytes, statusTimesAt)
  const hasLeft = leftAt !== undefined && isListed(name, bytes, leftAt)
  const error = reader.error()
  return error === undefined ? { time, statusTime, hasLeft } : { drop: error }
}

function readTimeOf(name: string, bytes: Uint8Array, start: number): number {
  let found = 0
  reader.open(bytes, start)
  reader.openStruct(STATE_NAMES_MAX)
  while (reader.nextEntry()) {
    const key = reader.readText(NAME_BYTES_MAX)
    const time = reader.readUint(LAMPORT_TIME_MAX)
    if (key === name) found = time
  }
  return reader.error() === undefined ? found : 0
}

function isListed(name: string, bytes: Uint8Array, start: number): boolean {
  let found = false
  reader.open(bytes, start)
  reader.openStruct(STATE_NAMES_MAX)
  while (reader.nextItem()) if (reader.readText(NAME_BYTES_MAX) === name) found = true
  return found && reader.error() === undefined
}
