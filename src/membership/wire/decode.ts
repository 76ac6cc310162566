/**
 * Decodes a packet after its label and encryption have been removed. Never throws: returns all messages that can be
 * read, and one reason for each part that cannot. The size of the packet and of its decompressed parts limits the work.
 */
import { decodeCompound } from './compound.ts'
import { inflate, readCompressed } from './compress.ts'
import { CRC_HEADER_BYTES, isCrcValid } from './crc.ts'
import { internBytes } from './intern.ts'
import { type DecodedPacket, MESSAGE_TYPE, type PacketMessage, type WireDrop } from './messages.ts'
import { MsgpackReader } from './msgpack-reader.ts'
import { readAck, readAlive, readIndirectPing, readNack, readPing, readSuspectOrDead } from './records.ts'

/** The maximum nesting of compound and compressed messages. Peers use one level of each. */
export const NESTING_MAX = 4
/** Limit for all decompressed parts of a packet together. Peers never compress more than one packet's worth. */
export const INFLATED_BYTES_MAX = 65_536
/** The maximum number of compressed parts in a packet. */
const INFLATIONS_MAX = 8
/**
 * The maximum number of parts in a packet. Peers send at most 255, but a compressed packet could hold sixteen thousand.
 */
export const PARTS_MAX = 1_024

/** Shared, since decoding is synchronous. */
const reader = new MsgpackReader()

/** The messages do not share memory with the packet. */
export function decodePacket(bytes: Uint8Array): DecodedPacket {
  const decoder = new PacketDecoder()
  if (bytes[0] !== MESSAGE_TYPE.crc) decoder.part({ bytes, start: 0, end: bytes.length }, 0)
  else if (bytes.length < CRC_HEADER_BYTES) decoder.drops.push('truncated')
  else if (!isCrcValid(bytes)) decoder.drops.push('bad-crc')
  else decoder.part({ bytes, start: CRC_HEADER_BYTES, end: bytes.length }, 0)
  return { messages: decoder.messages, drops: decoder.drops }
}

/** A part of the packet, or of a decompressed part. */
interface Part {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

class PacketDecoder {
  readonly messages: PacketMessage[] = []
  readonly drops: WireDrop[] = []
  #inflatableBytes = INFLATED_BYTES_MAX
  #inflationsLeft = INFLATIONS_MAX
  #partsLeft = PARTS_MAX

  /** Decodes one message with its type byte, inside `depth` wrappers. */
  part(part: Part, depth: number): void {
    const { bytes, start, end } = part
    const type = start < end ? bytes[start] : undefined
    if (type === undefined) this.drops.push('empty')
    else if (type === MESSAGE_TYPE.compound) this.#compound(part, depth)
    else if (type === MESSAGE_TYPE.compress) this.#compressed(part, depth)
    else if (type === MESSAGE_TYPE.user)
      this.messages.push({ type: 'user', payload: internBytes(bytes, start + 1, end) })
    else this.#record(part, type)
  }

  #compound({ bytes, start, end }: Part, depth: number): void {
    const compound = depth < NESTING_MAX ? decodeCompound(bytes, start, end) : 'too-deep'
    if (compound === undefined || compound === 'too-deep') {
      this.drops.push(compound ?? 'truncated')
      return
    }
    let at = compound.start
    for (const partEnd of compound.ends) {
      if (--this.#partsLeft < 0) {
        if (this.#partsLeft === -1) this.drops.push('too-large') // All further parts count as one drop.
        return
      }
      this.part({ bytes, start: at, end: partEnd }, depth + 1)
      at = partEnd
    }
    for (let i = 0; i < compound.missing; i++) this.drops.push('truncated')
  }

  #compressed(part: Part, depth: number): void {
    const inflated = depth < NESTING_MAX ? this.#inflate(part) : 'too-deep'
    if (typeof inflated === 'string') {
      this.drops.push(inflated)
      return
    }
    this.#inflatableBytes -= inflated.length
    this.part({ bytes: inflated, start: 0, end: inflated.length }, depth + 1)
  }

  #inflate({ bytes, start, end }: Part): Uint8Array | WireDrop {
    reader.open(bytes.subarray(0, end), start + 1)
    const compressed = readCompressed(reader)
    const error = reader.error()
    if (error !== undefined) return error
    return --this.#inflationsLeft < 0 ? 'too-large' : inflate(compressed, this.#inflatableBytes)
  }

  #record({ bytes, start, end }: Part, type: number): void {
    reader.open(bytes.subarray(0, end), start + 1)
    const message = readRecord(type)
    const error = message === undefined ? 'unknown-type' : reader.error()
    if (error !== undefined) this.drops.push(error)
    else if (message !== undefined) this.messages.push(message)
  }
}

function readRecord(type: number): PacketMessage | undefined {
  switch (type) {
    case MESSAGE_TYPE.ping:
      return readPing(reader)
    case MESSAGE_TYPE.indirectPing:
      return readIndirectPing(reader)
    case MESSAGE_TYPE.ack:
      return readAck(reader)
    case MESSAGE_TYPE.suspect:
      return readSuspectOrDead(reader, 'suspect')
    case MESSAGE_TYPE.alive:
      return readAlive(reader)
    case MESSAGE_TYPE.dead:
      return readSuspectOrDead(reader, 'dead')
    case MESSAGE_TYPE.nack:
      return readNack(reader)
    default:
      return undefined
  }
}
