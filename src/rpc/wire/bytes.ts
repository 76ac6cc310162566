/** Writes and reads the primitives of the RPC protocol: little-endian integers, and length-prefixed UTF-8 strings. */
import { Buffer } from 'node:buffer'
import { ByteCache } from '../../base/byte-cache.ts'
import { EMPTY_BYTES, tryUtf8Decode } from '../../base/bytes.ts'

/** A range of a buffer, which is cheaper than a view. `FrameReader` reuses one such object for all its frames. */
export interface Span {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

const encoder = new TextEncoder()
/** Up to this length, a JavaScript loop over a string is faster than a native call. */
const SHORT_TEXT_MAX = 64
/** Holds the short names that `ByteReader.name` has read. Peers choose the names, so the cache is bounded. */
const names = new ByteCache(256, tryUtf8Decode)

/** The longest text, in UTF-8 bytes, that `text` can write. */
export const TEXT_BYTES_MAX = 65_535

/**
 * Allocates unpooled, uninitialized memory. It is a `Buffer`, because a socket would wrap other arrays on each write.
 */
export function newBytes(count: number): Uint8Array {
  return Buffer.allocUnsafeSlow(count)
}

export function readU32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24)) >>> 0
  )
}

export class ByteWriter {
  bytes: Uint8Array
  length = 0

  constructor(capacity: number) {
    this.bytes = capacity === 0 ? EMPTY_BYTES : newBytes(capacity)
  }

  /** Makes room for `count` more bytes. The methods that append call it themselves. */
  reserve(count: number): void {
    const needed = this.length + count
    if (needed <= this.bytes.length) return
    const grown = newBytes(Math.max(needed, 2 * this.bytes.length))
    grown.set(this.bytes.subarray(0, this.length))
    this.bytes = grown
  }

  u8(value: number): void {
    this.reserve(1)
    this.bytes[this.length++] = value
  }

  u16(value: number): void {
    this.reserve(2)
    this.bytes[this.length++] = value
    this.bytes[this.length++] = value >>> 8
  }

  u32(value: number): void {
    this.reserve(4)
    this.setU32(this.length, value)
    this.length += 4
  }

  setU32(at: number, value: number): void {
    const { bytes } = this
    bytes[at] = value
    bytes[at + 1] = value >>> 8
    bytes[at + 2] = value >>> 16
    bytes[at + 3] = value >>> 24
  }

  /** Writes a u16 length followed by UTF-8. Text beyond `TEXT_BYTES_MAX` is truncated. */
  text(text: string): void {
    this.reserve(2 + 3 * text.length)
    if (text.length <= SHORT_TEXT_MAX && this.#tryAscii(text)) return
    const room = this.bytes.subarray(this.length + 2, this.length + 2 + TEXT_BYTES_MAX)
    const { written } = encoder.encodeInto(text, room)
    this.u16(written)
    this.length += written
  }

  /** Writes a short text for which room is reserved. Returns `false` and appends nothing if it is not ASCII. */
  #tryAscii(text: string): boolean {
    const { bytes, length: at } = this
    const { length } = text
    for (let i = 0; i < length; i++) {
      const unit = text.charCodeAt(i)
      if (unit >= 0x80) return false
      bytes[at + 2 + i] = unit
    }
    bytes[at] = length
    bytes[at + 1] = 0
    this.length = at + 2 + length
    return true
  }

  raw(bytes: Uint8Array): void {
    this.reserve(bytes.length)
    this.bytes.set(bytes, this.length)
    this.length += bytes.length
  }
}

/**
 * Reads untrusted bytes and never throws. Past the end, or for invalid UTF-8, it returns zero or an empty string and
 * sets `failed`, which the caller checks once at the end.
 */
export class ByteReader {
  readonly #bytes: Uint8Array
  readonly #end: number
  /** Where the next read begins. */
  at: number
  failed = false

  constructor({ bytes, start, end }: Span) {
    this.#bytes = bytes
    this.#end = end
    this.at = start
  }

  u8(): number {
    return this.#take(1) ? (this.#bytes[this.at - 1] ?? 0) : 0
  }

  u16(): number {
    return this.#take(2) ? (this.#bytes[this.at - 2] ?? 0) | ((this.#bytes[this.at - 1] ?? 0) << 8) : 0
  }

  u32(): number {
    return this.#take(4) ? readU32(this.#bytes, this.at - 4) : 0
  }

  /** A text of at most `bytesMax` UTF-8 bytes. */
  text(bytesMax: number): string {
    const start = this.#takeText(bytesMax)
    return this.failed ? '' : this.#valid(tryDecodeRange(this.#bytes, start, this.at))
  }

  /** Like `text`, but faster for a text that recurs in many messages, such as the name of a header. */
  name(bytesMax: number): string {
    const start = this.#takeText(bytesMax)
    if (this.failed) return ''
    const end = this.at
    const isShort = end - start <= SHORT_TEXT_MAX
    return this.#valid(isShort ? names.get(this.#bytes, start, end) : tryDecodeRange(this.#bytes, start, end))
  }

  /** Skips a text and its length, and returns where the text starts. */
  #takeText(bytesMax: number): number {
    const length = this.u16()
    if (length > bytesMax) this.failed = true
    this.#take(length)
    return this.at - length
  }

  #valid(text: string | undefined): string {
    if (text === undefined) this.failed = true
    return text ?? ''
  }

  #take(count: number): boolean {
    if (this.failed || this.#end - this.at < count) {
      this.failed = true
      return false
    }
    this.at += count
    return true
  }
}

/** Decodes UTF-8 strictly. Returns `undefined` if the bytes are invalid. */
function tryDecodeRange(bytes: Uint8Array, start: number, end: number): string | undefined {
  // A Buffer decodes a range much faster, but it replaces invalid bytes with U+FFFD instead of failing.
  const text = bytes instanceof Buffer ? bytes.toString('utf8', start, end) : undefined
  return text === undefined || text.includes('\ufffd') ? tryUtf8Decode(bytes.subarray(start, end)) : text
}
