/** Test vectors from Go's memberlist, sample messages and byte helpers for the tests of the wire format. */

import { readFileSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { encodeCompressed } from '../../../src/membership/wire/compress.ts'
import { CRC_HEADER_BYTES } from '../../../src/membership/wire/crc.ts'
import {
  type Alive,
  type DecodedPacket,
  MESSAGE_TYPE,
  type PacketMessage,
  type PushNodeState,
  type PushPull,
} from '../../../src/membership/wire/messages.ts'

interface WireVectors {
  /** Struct bodies as Go writes them, without the type byte. */
  readonly messages: Readonly<Record<string, string>>
  /** Pairs of plain and compressed bytes. */
  readonly lzw: readonly (readonly [string, string])[]
  readonly packets: readonly PacketVector[]
  readonly streams: readonly StreamVector[]
}

interface PacketVector {
  readonly name: string
  readonly key: string | null
  readonly label: string
  readonly inner: string
  readonly packet: string
}

interface StreamVector {
  readonly name: string
  readonly key: string | null
  readonly label: string
  readonly inner: string
  readonly stream: string
}

export const vectors: WireVectors = JSON.parse(
  readFileSync(new URL('../../vectors/memberlist.json', import.meta.url), 'utf8'),
) as WireVectors

/** Parses hex text. Spaces are ignored. */
export function hex(...parts: readonly string[]): Uint8Array {
  return Uint8Array.from(Buffer.from(parts.join('').replaceAll(' ', ''), 'hex'))
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

/** Prepends memberlist's CRC header. */
export function withCrc(bytes: Uint8Array): Uint8Array {
  const packet = Buffer.alloc(CRC_HEADER_BYTES + bytes.length, MESSAGE_TYPE.crc)
  packet.writeUInt32BE(crc32(bytes), 1)
  packet.set(bytes, CRC_HEADER_BYTES)
  return new Uint8Array(packet)
}

/** Wraps a message in memberlist's compression. */
export const compressed: (message: Uint8Array) => Uint8Array = encodeCompressed

/** Returns the bytes of a vector, preceded by a type byte. */
export function typed(type: number, vector: string): Uint8Array {
  const body = vectors.messages[vector]
  if (body === undefined) throw new Error(`no vector ${vector}`)
  return hex(type.toString(16).padStart(2, '0'), body)
}

/** Returns the only message of a packet. Throws if there are other messages or any drops. */
export function onlyMessage({ messages, drops }: DecodedPacket): PacketMessage {
  const message = messages[0]
  if (message === undefined || messages.length !== 1 || drops.length !== 0)
    throw new Error(`expected one message, got ${JSON.stringify({ messages, drops })}`)
  return message
}

export const aliveSample: Alive = {
  type: 'alive',
  incarnation: 70_000,
  node: 'node-1',
  addr: Uint8Array.of(10, 0, 0, 1),
  port: 7946,
  meta: Uint8Array.of(0xff, 0x80),
  vsn: Uint8Array.of(1, 5, 2, 2, 5, 4),
}

export const nodeSample: PushNodeState = {
  name: 'node-1',
  addr: Uint8Array.of(10, 0, 0, 1),
  port: 7946,
  meta: Uint8Array.of(0xff, 0x80),
  incarnation: 70_000,
  state: 1,
  vsn: Uint8Array.of(1, 5, 2, 2, 5, 4),
}

export const pushPullSample: PushPull = {
  type: 'pushPull',
  join: true,
  nodes: [nodeSample, { ...nodeSample, name: 'é', state: 3, meta: new Uint8Array(300).fill(7) }],
  userState: Uint8Array.of(0x53, 0x48, 1, 9, 9),
}
