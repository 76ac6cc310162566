/**
 * Encodes and decodes the few Serf messages that we need: join and leave intents, relayed query responses, and the
 * parts of an agent's push/pull state that hold its Lamport time and the status of one member.
 */

import { type HostPort, ipFromBytes } from '../../base/address.ts'
import { NAME_BYTES_MAX } from '../../base/names.ts'
import type { WireDrop } from '../wire/messages.ts'
import { MsgpackReader, structSchema } from '../wire/msgpack-reader.ts'
import { MsgpackWriter } from '../wire/msgpack-writer.ts'

/** First byte of a user message or user state. */
const SERF_TYPE = { leave: 0, join: 1, pushPull: 2, queryResponse: 5, relay: 9 } as const
/** Serf uses 64 bits. No cluster reaches this time, and a JavaScript number would lose digits above it. */
export const LAMPORT_TIME_MAX: number = 2 ** 53 - 2
/** Limit on the values in a state: its names, and 512 slots of several recent user events each. */
const STATE_VALUES_MAX = 65_536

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
  writer.begin(SERF_TYPE[kind])
  writer.struct({ LTime: time, Node: node, Prune: kind === 'leave' ? false : undefined })
  return writer.finish()
}

/**
 * Returns the intent in a user message, a drop reason if it is invalid, or undefined if the message is not an intent.
 */
export function tryDecodeSerfIntent(bytes: Uint8Array): SerfIntent | { readonly drop: WireDrop } | undefined {
  const kind = bytes[0] === SERF_TYPE.leave ? 'leave' : bytes[0] === SERF_TYPE.join ? 'join' : undefined
  if (kind === undefined) return undefined
  reader.open(bytes, 1)
  const fields = reader.openStruct(INTENT)
  const time = reader.uint(fields.LTime, LAMPORT_TIME_MAX)
  const node = reader.text(fields.Node, NAME_BYTES_MAX)
  reader.bool(fields.Prune)
  const drop = reader.error()
  return drop === undefined ? { kind, time, node } : { drop }
}

/** Returns the response to forward, a drop reason if it is invalid, or undefined if the message is of another type. */
export function tryDecodeRelayedAnswer(bytes: Uint8Array): RelayedAnswer | { readonly drop: WireDrop } | undefined {
  if (bytes[0] !== SERF_TYPE.relay) return undefined
  reader.open(bytes, 1)
  const { DestAddr } = reader.openStruct(RELAY)
  const drop = reader.error()
  if (drop !== undefined) return { drop }
  const answer = bytes.subarray(reader.position())
  const to = tryReadAddress(DestAddr)
  return to === undefined || answer[0] !== SERF_TYPE.queryResponse ? { drop: 'bad-record' } : { to, answer }
}

/** Reads Go's `net.UDPAddr`. */
function tryReadAddress(value: unknown): HostPort | undefined {
  reader.openField(value)
  const fields = reader.openStruct(UDP_ADDRESS)
  const host = ipFromBytes(reader.view(fields.IP, 16))
  const port = reader.uint(fields.Port, 0xffff)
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
  reader.open(bytes, 1, STATE_VALUES_MAX)
  const fields = reader.openStruct(STATE)
  const time = reader.uint(fields.LTime, LAMPORT_TIME_MAX)
  const statusTime = readTimeOf(name, fields.StatusLTimes)
  const hasLeft = isListed(name, fields.LeftMembers)
  const drop = reader.error()
  return drop === undefined ? { time, statusTime, hasLeft } : { drop }
}

function readTimeOf(name: string, times: unknown): number {
  let found = 0
  reader.openField(times)
  for (const [key, value] of reader.openEntries()) {
    const time = reader.uint(value, LAMPORT_TIME_MAX)
    if (key === name) found = time
  }
  return found
}

function isListed(name: string, list: unknown): boolean {
  reader.openField(list)
  const names = reader.openItems().map((item) => reader.text(item, NAME_BYTES_MAX))
  return names.includes(name)
}
