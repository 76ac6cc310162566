/**
 * The valid inputs that the fuzzer mutates: every wire test vector, both plain and encrypted with a label, and messages
 * of every kind that shoal's encoders produce about the members of the fuzzed cluster.
 */
import { concatBytes, utf8Encode } from '../../src/base/bytes.ts'
import { encodeErrorReply, encodePushPull, encodeStreamUser } from '../../src/membership/wire/encode.ts'
import { MESSAGE_TYPE } from '../../src/membership/wire/messages.ts'
import { MsgpackWriter } from '../../src/membership/wire/msgpack-writer.ts'
import { encodeTags, TAG_BOOT_ID, TAG_RPC_ADDRESS } from '../../src/membership/wire/tags.ts'
import type { Registry } from '../../src/registry/index.ts'
import { encodeMessage } from '../../src/registry/records/codec.ts'
import { compressed, hex, pushPullSample, toHex, typed, vectors } from '../support/membership/wire.ts'
import {
  BOOT_1,
  BOOT_2,
  member,
  newRegistry,
  provideRunning,
  takeBroadcast,
} from '../support/registry/registry-cluster.ts'
import { replicaSet } from '../support/registry/replica-records.ts'

/** The members that the fuzzed node knows. The node itself is called `me`. */
export const PEERS: readonly string[] = Array.from({ length: 12 }, (_, index) => `p${index}`)
const SERVICES = ['orders', 'stock', 'mail']

/** Returns the tags that mark a member as a shoal node, so that registry messages about the member are accepted. */
export function metaOf(peer: string, bootId: string = BOOT_1): Uint8Array {
  const key = `${peer} ${bootId}`
  const meta = metas.get(key) ?? encodeTags({ [TAG_BOOT_ID]: bootId, [TAG_RPC_ADDRESS]: `${peer}:1` })
  metas.set(key, meta)
  return meta
}

/** A cache, because about every second input needs encoded tags. */
const metas = new Map<string, Uint8Array>()

const { ping, indirectPing, ack, suspect, alive, dead, nack } = MESSAGE_TYPE
const PACKET_VECTORS: readonly (readonly [name: string, type: number])[] = [
  ...(['ping1', 'ping2'] as const).map((name) => [name, ping] as const),
  ...(['ack1', 'ack2', 'ack3'] as const).map((name) => [name, ack] as const),
  ...(['alive1', 'alive2', 'alive3'] as const).map((name) => [name, alive] as const),
  ['ind1', indirectPing],
  ['nack1', nack],
  ['suspect1', suspect],
  ['suspect1', dead],
]

/** Wraps LZW data that Go produced in a `compress` message. */
function goCompressed(data: Uint8Array): Uint8Array {
  const writer = new MsgpackWriter()
  writer.begin(MESSAGE_TYPE.compress)
  writer.mapHead(2)
  writer.text('Algo')
  writer.uint(0)
  writer.text('Buf')
  writer.bytes(data)
  return writer.finish()
}

/** Packets without label and encryption. */
export const PACKETS: readonly Uint8Array[] = [
  ...PACKET_VECTORS.map(([name, type]) => typed(type, name)),
  hex(vectors.messages['comp1']!),
  ...vectors.packets.map(({ inner }) => hex(inner)),
  ...vectors.lzw.map(([, data]) => goCompressed(hex(data))),
]

/** The uncompressed packets, with the protocol versions of the fuzzed cluster. */
export const PLAIN_PACKETS: readonly Uint8Array[] = PACKETS.filter(
  (packet) => !packet.some((byte, at) => byte === MESSAGE_TYPE.compress && packet[at + 1] === 0x82),
).map(withLocalVersions)

/**
 * Replaces Serf's protocol versions with those of the fuzzed cluster. One member with other versions makes every
 * push/pull fail, so only few inputs may introduce one.
 */
function withLocalVersions(bytes: Uint8Array): Uint8Array {
  return hex(toHex(bytes).replaceAll('a6010502020504', 'a6010502000000'))
}

/** Packets and streams as they were on the network, with keys and labels that the fuzzed node may have. */
export const OUTER_PACKETS: readonly Uint8Array[] = vectors.packets.map(({ packet }) => hex(packet))
export const OUTER_STREAMS: readonly Uint8Array[] = vectors.streams.map(({ stream }) => hex(stream))

const header = hex(vectors.messages['pph1']!)
const node = hex(vectors.messages['pns1']!)

export const STREAMS: readonly Uint8Array[] = [
  ...vectors.streams.map(({ inner }) => hex(inner)),
  typed(ping, 'ping2'),
  typed(ack, 'ack2'),
  typed(MESSAGE_TYPE.err, 'err1'),
  concatBytes([Uint8Array.of(MESSAGE_TYPE.pushPull), header, node, node, node]),
  concatBytes([Uint8Array.of(MESSAGE_TYPE.user), hex(vectors.messages['umh']!), utf8Encode('body')]),
  encodePushPull(pushPullSample),
  encodePushPull({ ...pushPullSample, shared: true, known: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8) }),
  encodeStreamUser(utf8Encode('payload')),
  encodeErrorReply('boom'),
].map(withLocalVersions)

/** Returns registries with services: those of the peers, of unknown nodes, and of a second node with the name `me`. */
function registries(): Registry[] {
  const strangers = Array.from({ length: 40 }, (_, index) => `s${index}`)
  const all = [...PEERS, ...strangers].map((name) => newRegistry(name, { recentMs: 1 }))
  all.push(newRegistry('p0', { bootId: BOOT_2 }), newRegistry('me', { bootId: BOOT_2 }))
  for (const [index, registry] of all.entries()) {
    for (const peer of PEERS) registry.handleMember(member(peer))
    for (const service of SERVICES.slice(0, 1 + (index % SERVICES.length))) provideRunning(registry, service)
  }
  return all
}

interface Payloads {
  /** For user messages. */
  readonly messages: readonly Uint8Array[]
  /** For the user state of a push/pull. */
  readonly states: readonly Uint8Array[]
}

/** Returns encoded registry messages of every kind: change, announce, digest, state and records. */
function payloads(): Payloads {
  const messages: Uint8Array[] = []
  const states: Uint8Array[] = []
  for (const registry of registries()) {
    const change = takeBroadcast(registry)
    // A change that comes much later is sent on its own, so a receiver that missed the first one detects a gap.
    registry.setStatus(SERVICES[0]!, { status: 'running', reason: 'again', at: 100_000 })
    const later = takeBroadcast(registry)
    const digest = registry.localState(undefined)
    const state = registry.localState(new Uint8Array(0))
    const rest = newRegistry('me').mergeState(state)
    // A peer with an empty registry answers with its digest, and is then sent the missing records.
    const records = registry.mergeState(newRegistry('me').localState(new Uint8Array(0)))
    messages.push(change, later, announced(later), ...[rest, records].filter((bytes) => bytes !== undefined))
    states.push(digest, state, later)
  }
  for (const [state, records] of [sharedPayloads(false), sharedPayloads(true)]) {
    states.push(state)
    messages.push(records)
  }
  return { messages, states }
}

/** Returns a state and a records message in which the peers share their descriptions. */
function sharedPayloads(hasOwnMeta: boolean): [state: Uint8Array, records: Uint8Array] {
  const sets = PEERS.map((peer) => replicaSet(peer, hasOwnMeta ? { meta: { peer } } : {}))
  return [
    encodeMessage({ kind: 'state', digest: sets, sets, isShared: true }),
    encodeMessage({ kind: 'records', sets, isShared: true }),
  ]
}

/** An announcement has the same head as a change, and fewer fields. */
function announced(change: Uint8Array): Uint8Array {
  const bytes = change.slice()
  bytes[3] = 2
  return bytes
}

export const PAYLOADS: Payloads = payloads()

/** Decompression bombs: small inputs that expand up to the packet limit, far beyond it, or in nested layers. */
export const BOMBS: readonly Uint8Array[] = [
  compressed(new Uint8Array(4_000)),
  compressed(new Uint8Array(60_000)),
  compressed(concatBytes([Uint8Array.of(MESSAGE_TYPE.user), new Uint8Array(65_000)])),
  compressed(new Uint8Array(300_000)),
  compressed(compressed(new Uint8Array(1 << 20))),
]

let streamBomb: Uint8Array | undefined

/** Returns a bomb that exceeds the stream limit of 20 MiB. It is expensive, so it is rarely used. */
export function makeStreamBomb(): Uint8Array {
  streamBomb ??= compressed(new Uint8Array(21 * 1024 * 1024))
  return streamBomb
}
