/**
 * Writes MessagePack as old Go peers do: text and bytes in the "raw" format from before str8 and bin, empty bytes as
 * nil, and integers in their shortest unsigned form.
 */
import { utf8Encode } from '../../base/bytes.ts'

const NIL = 0xc0
const BUFFER_BYTES = 8_192
/** A larger buffer is released after its message. This size holds a list of ten thousand members. */
const BUFFER_BYTES_KEPT = 1_048_576

/** The fields of a Go struct: at most 15, in ascending order of their keys. An undefined field is left out. */
export type StructFields = Readonly<Record<string, boolean | number | string | Uint8Array | undefined>>

export class MsgpackWriter {
  /** Reused for every message. */
  #bytes = new Uint8Array(BUFFER_BYTES)
  #length = 0

  /** Starts a message with its type byte, and discards an unfinished one. */
  begin(type: number): void {
    this.#length = 0
    this.byte(type)
  }

  /** Returns a copy of the message. */
  finish(): Uint8Array {
    const message = this.#bytes.slice(0, this.#length)
    if (this.#bytes.length > BUFFER_BYTES_KEPT) this.#bytes = new Uint8Array(BUFFER_BYTES)
    return message
  }

  byte(value: number): void {
    this.#reserve(1)
    this.#bytes[this.#length++] = value
  }

  /** Writes bytes without a header. */
  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    // Most byte fields are a few bytes long, and a loop copies them faster than `set`.
    if (bytes.length > 32) this.#bytes.set(bytes, this.#length)
    else for (let i = 0; i < bytes.length; i++) this.#bytes[this.#length + i] = bytes[i] as number
    this.#length += bytes.length
  }

  /** Writes the header of a map. Its entries must follow, with keys in ascending order. */
  mapHead(entryCount: number): void {
    if (entryCount < 16) this.byte(0x80 | entryCount)
    else if (entryCount < 0x1_0000) this.#sized(0xde, 2, entryCount)
    else this.#sized(0xdf, 4, entryCount)
  }

  struct(fields: StructFields): void {
    const headAt = this.#length
    let count = 0
    this.mapHead(count)
    for (const key in fields) {
      const value = fields[key]
      if (value === undefined || !Object.hasOwn(fields, key)) continue
      count++
      this.text(key)
      if (typeof value === 'number') this.uint(value)
      else if (typeof value === 'string') this.text(value)
      else if (typeof value === 'boolean') this.byte(value ? 0xc3 : 0xc2)
      else this.bytes(value)
    }
    this.#bytes[headAt] = 0x80 | count
  }

  /** Writes an integer from 0 to 2^53 - 1. */
  uint(value: number): void {
    if (value < 0x80) this.byte(value)
    else if (value < 0x100) this.#sized(0xcc, 1, value)
    else if (value < 0x1_0000) this.#sized(0xcd, 2, value)
    else if (value <= 0xffff_ffff) this.#sized(0xce, 4, value)
    else this.#uint64(value)
  }

  /** Writes a byte field. An empty one is written as nil. */
  bytes(value: Uint8Array): void {
    if (value.length === 0) this.byte(NIL)
    else this.#rawBytes(value)
  }

  text(value: string): void {
    const start = this.#length
    this.#rawHead(value.length)
    this.#reserve(value.length)
    const target = this.#bytes
    let at = this.#length
    for (let i = 0; i < value.length; i++) {
      const code = value.charCodeAt(i)
      if (code >= 0x80) {
        // The text is not ASCII, so its byte length differs and the header must be written again.
        this.#length = start
        this.#rawBytes(utf8Encode(value))
        return
      }
      target[at++] = code
    }
    this.#length = at
  }

  #rawBytes(value: Uint8Array): void {
    this.#rawHead(value.length)
    this.raw(value)
  }

  #rawHead(length: number): void {
    if (length < 32) this.byte(0xa0 | length)
    else if (length < 0x1_0000) this.#sized(0xda, 2, length)
    else this.#sized(0xdb, 4, length)
  }

  #uint64(value: number): void {
    this.#sized(0xcf, 4, Math.floor(value / 2 ** 32))
    for (let shift = 24; shift >= 0; shift -= 8) this.byte((value >>> shift) & 255)
  }

  #sized(tag: number, size: 1 | 2 | 4, value: number): void {
    this.#reserve(5)
    this.#bytes[this.#length++] = tag
    for (let shift = (size - 1) * 8; shift >= 0; shift -= 8) this.#bytes[this.#length++] = (value >>> shift) & 255
  }

  #reserve(count: number): void {
    const needed = this.#length + count
    if (needed <= this.#bytes.length) return
    const grown = new Uint8Array(needed * 2)
    grown.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = grown
  }
}
