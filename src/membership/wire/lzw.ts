/**
 * LZW as in Go's compress/lzw, least significant bit first with 8-bit literals, as in GIF. Codes grow from 9 to 12
 * bits; 256 clears the table and 257 ends the data. Any peer may compress a stream, so decoding is required; encoding
 * is optional.
 */

const CLEAR = 256
const END = 257
const WIDTH_MIN = 9
const WIDTH_MAX = 12
const TABLE_SIZE = 4_096
const NONE = -1
/** Shorter strings are copied faster by a loop. */
const COPY_BYTES_MIN = 24

/** Invalid LZW data, or more output than allowed. */
type LzwFailure = 'bad-lzw' | 'too-large'

/**
 * The decoder's dictionary. The string of each code is stored as an offset and a length in the output, because it is
 * the previous code's string plus the next byte. The arrays are reused between calls, and stale entries are never read.
 */
const offsetOf = new Uint32Array(TABLE_SIZE)
const lengthOf = new Uint16Array(TABLE_SIZE)

/**
 * Decodes at most `bytesMax` bytes. Data without an end code is refused, and bytes after it are ignored. The codes are
 * read twice, first for the length, so that refused data never costs the memory of its output.
 */
export function lzwDecode(bytes: Uint8Array, bytesMax: number): Uint8Array | LzwFailure {
  const length = walk(bytes, bytesMax, undefined)
  if (typeof length !== 'number') return length
  const output = new Uint8Array(length)
  walk(bytes, bytesMax, output)
  return output
}

/** Returns the length of the output, and writes it if `output` is given. */
function walk(bytes: Uint8Array, bytesMax: number, output: Uint8Array | undefined): number | LzwFailure {
  const codes = new CodeReader(bytes)
  let length = 0
  let width = WIDTH_MIN
  let highest = END
  let lastOffset = NONE
  let lastLength = 0
  for (;;) {
    const code = codes.take(width)
    if (code === END) return length
    if (code === CLEAR) {
      width = WIDTH_MIN
      highest = END
      lastOffset = NONE
      continue
    }
    if (code === NONE || code > highest) return 'bad-lzw'
    if (lastOffset !== NONE) {
      offsetOf[highest] = lastOffset
      lengthOf[highest] = lastLength + 1
    }
    lastLength = code < CLEAR ? 1 : (lengthOf[code] as number)
    if (length + lastLength > bytesMax) return 'too-large'
    if (output !== undefined) {
      if (code < CLEAR) output[length] = code
      else repeat(output, offsetOf[code] as number, length, lastLength)
    }
    lastOffset = length
    length += lastLength
    if (++highest < 1 << width) continue
    if (width < WIDTH_MAX) width++
    else {
      lastOffset = NONE // The table is full, so no code is added until the encoder clears it.
      highest--
    }
  }
}

const SLOT_BITS = 14

/** Finds the code for a string plus one byte. Uses open addressing: with a `Map`, encoding is four times as slow. */
class StringTable {
  /** The key plus one; 0 is a free slot. At most a quarter of the slots are in use. */
  readonly #keys = new Int32Array(1 << SLOT_BITS)
  readonly #codes = new Uint16Array(1 << SLOT_BITS)

  clear(): void {
    this.#keys.fill(0)
  }

  get(key: number): number {
    const slot = this.#slotOf(key)
    return this.#keys[slot] === 0 ? NONE : (this.#codes[slot] as number)
  }

  set(key: number, code: number): void {
    const slot = this.#slotOf(key)
    this.#keys[slot] = key + 1
    this.#codes[slot] = code
  }

  /** The slot of the key, or the free slot for it. */
  #slotOf(key: number): number {
    let slot = Math.imul(key, 0x9e3779b1) >>> (32 - SLOT_BITS)
    while (this.#keys[slot] !== 0 && this.#keys[slot] !== key + 1) slot = (slot + 1) & ((1 << SLOT_BITS) - 1)
    return slot
  }
}

/** Shared, since encoding is synchronous. */
const stringTable = new StringTable()

/** Produces the same bytes as Go's encoder. */
export function lzwEncode(bytes: Uint8Array): Uint8Array {
  const codes = new CodeWriter(bytes.length)
  stringTable.clear()
  let width = WIDTH_MIN
  let highest = END
  let code = NONE
  codes.put(CLEAR, width)
  for (const byte of bytes) {
    const longer = code === NONE ? byte : stringTable.get((code << 8) | byte)
    if (longer !== NONE) {
      code = longer
      continue
    }
    codes.put(code, width)
    if (++highest === 1 << width) width++
    if (highest === TABLE_SIZE - 1) {
      codes.put(CLEAR, WIDTH_MAX)
      stringTable.clear()
      width = WIDTH_MIN
      highest = END
    } else stringTable.set((code << 8) | byte, highest)
    code = byte
  }
  if (code !== NONE) {
    codes.put(code, width)
    if (++highest === 1 << width) width++
    if (highest === TABLE_SIZE - 1) {
      codes.put(CLEAR, WIDTH_MAX)
      width = WIDTH_MIN
    }
  }
  codes.put(END, width)
  return codes.finish()
}

class CodeReader {
  readonly #bytes: Uint8Array
  #at = 0
  #bits = 0
  #bitCount = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  /** Returns the next code, or `NONE` if the data is truncated. */
  take(width: number): number {
    while (this.#bitCount < width) {
      if (this.#at === this.#bytes.length) return NONE
      this.#bits |= (this.#bytes[this.#at++] as number) << this.#bitCount
      this.#bitCount += 8
    }
    const code = this.#bits & ((1 << width) - 1)
    this.#bits >>>= width
    this.#bitCount -= width
    return code
  }
}

class CodeWriter {
  readonly #bytes: Uint8Array
  #length = 0
  #bits = 0
  #bitCount = 0

  /** Each input byte costs at most one code; clear and end codes come on top. */
  constructor(inputBytes: number) {
    this.#bytes = new Uint8Array(Math.ceil(inputBytes * 1.5) + Math.ceil(inputBytes / 1_024) + 16)
  }

  put(code: number, width: number): void {
    this.#bits |= code << this.#bitCount
    for (this.#bitCount += width; this.#bitCount >= 8; this.#bitCount -= 8) {
      this.#bytes[this.#length++] = this.#bits & 255
      this.#bits >>>= 8
    }
  }

  finish(): Uint8Array {
    if (this.#bitCount > 0) this.#bytes[this.#length++] = this.#bits
    return this.#bytes.slice(0, this.#length)
  }
}

/**
 * Copies a string from earlier in the output. Its last byte may overlap the start of the copy, so that byte is copied
 * last.
 */
function repeat(output: Uint8Array, from: number, to: number, count: number): void {
  if (count < COPY_BYTES_MIN) for (let i = 0; i < count; i++) output[to + i] = output[from + i] as number
  else {
    output.copyWithin(to, from, from + count - 1)
    output[to + count - 1] = output[from + count - 1] as number
  }
}
