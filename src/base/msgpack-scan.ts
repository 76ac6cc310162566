/**
 * Validates untrusted MessagePack before a library decodes it, without allocating any values. The input must be
 * well-formed to the last byte, must not be nested too deeply, and must decode into a bounded amount of memory, because
 * a small input can expand into a huge number of objects. The caller defines which extension types exist.
 */
import { EMPTY_BYTES } from './bytes.ts'
import { INDEX_DIGITS_MAX, isDigit } from './index-keys.ts'

type ScanFault = 'malformed' | 'too-deep' | 'too-many-values'

interface ScanResult {
  readonly fault: ScanFault | undefined
  /** Whether the input has binary values, which the library decodes as views of the input buffer. */
  readonly hasBinary: boolean
  /** The highest extension type in the input, or 0 if there is no extension. */
  readonly highestType: number
  /** The offset after the value, or for truncated input the least offset at which the value can end. */
  readonly end: number
}

// The measured memory cost of decoded values.

/** The cost of one array item. A map entry costs two slots. */
export const SLOT_BYTES = 12
/** The cost of an empty array or plain object. */
export const OBJECT_BYTES = 64
/** The extra cost of an object with an index key such as "42", which V8 stores separately. */
export const INDEXED_BYTES = 160
export const DATE_BYTES = 96
/** The cost of a binary value or of any other kind of object. */
export const EXTENSION_BYTES = 192
/**
 * The memory budget grows by this much per input byte. With this factor, any 16 MiB input passes unless it consists of
 * nearly empty objects.
 */
const DECODED_PER_BYTE = 16
/**
 * The worst-case memory per input byte. An empty binary value comes closest: it has two bytes and costs an object and a
 * slot.
 */
export const DECODED_PER_BYTE_MAX = 128

/** The base memory budget of a payload, regardless of its length: 128 MiB. */
export const DECODED_BYTES_MAX = 134_217_728

/** Returns the memory budget of a payload of this length. */
export function decodedBytesMaxOf(payloadBytes: number, decodedBytesMax: number): number {
  return decodedBytesMax + DECODED_PER_BYTE * payloadBytes
}

/** The extension types of a format. */
export interface ExtensionRules {
  /**
   * Estimates the memory of a decoded value, excluding its slot. Returns `undefined` for an unknown type, which is
   * malformed.
   */
  readonly decodedBytes: (type: number, firstByte: number | undefined) => number | undefined
  /** Whether the body of this extension type is itself a MessagePack value. */
  readonly holdsValue: (type: number) => boolean
}

interface ScanOptions {
  /** The maximum nesting depth of arrays and maps. */
  readonly depthMax: number
  /** The base memory budget for decoded values. See `decodedBytesMaxOf`. Default `DECODED_BYTES_MAX`. */
  readonly decodedBytesMax?: number
  /** If this is omitted, every extension is malformed. */
  readonly extensions?: ExtensionRules
}

const STOP = -1

/** A reusable scanner. The result object is reused too, so it is valid only until the next scan. */
export class MsgpackScan {
  readonly #depthMax: number
  readonly #decodedBytesMax: number
  readonly #extensions: ExtensionRules | undefined
  readonly #result: { -readonly [Key in keyof ScanResult]: ScanResult[Key] } = {
    fault: undefined,
    hasBinary: false,
    highestType: 0,
    end: 0,
  }
  #bytes: Uint8Array = EMPTY_BYTES
  #end = 0
  #memoryMax = 0
  #memoryLeft = 0
  #valuesLeft = 0

  constructor({ depthMax, decodedBytesMax, extensions }: ScanOptions) {
    this.#depthMax = depthMax
    this.#decodedBytesMax = decodedBytesMax ?? DECODED_BYTES_MAX
    this.#extensions = extensions
  }

  scan(payload: Uint8Array): ScanResult {
    if (this.scanPrefix(payload, 0, Number.POSITIVE_INFINITY).end !== payload.length) this.#result.fault ??= 'malformed'
    return this.#result
  }

  /** Scans the value at `start`, which other bytes may follow. */
  scanPrefix(payload: Uint8Array, start: number, valuesMax: number): ScanResult {
    this.#valuesLeft = valuesMax
    this.#result.end = 0
    this.#bytes = payload
    this.#end = payload.length
    this.#memoryMax = decodedBytesMaxOf(payload.length, this.#decodedBytesMax)
    this.#memoryLeft = this.#memoryMax
    this.#result.fault = undefined
    this.#result.hasBinary = false
    this.#result.highestType = 0
    const at = this.#value(start, 0)
    if (at !== STOP) this.#result.end = at
    this.#bytes = EMPTY_BYTES
    return this.#result
  }

  /** Returns the estimated memory that the last scanned payload takes when decoded. */
  decodedBytes(): number {
    return this.#memoryMax - this.#memoryLeft
  }

  /** Scans one value and returns the offset after it, or STOP if the input is rejected. */
  #value(at: number, depth: number): number {
    if (at >= this.#end) return this.#truncated(at + 1)
    const type = this.#bytes[at] ?? 0
    if (type < 0x80 || type >= 0xe0) return at + 1
    if (type >= 0xc0) return this.#longForm(type, at + 1, depth)
    if (type >= 0xa0) return this.#skip(at + 1, type - 0xa0)
    return type < 0x90 ? this.#map(at + 1, type - 0x80, depth) : this.#array(at + 1, type - 0x90, depth)
  }

  #longForm(type: number, at: number, depth: number): number {
    switch (type) {
      case 0xc0: // nil
      case 0xc2: // false
      case 0xc3: // true
        return at
      case 0xcc: // u8
      case 0xd0: // i8
        return this.#skip(at, 1)
      case 0xcd: // u16
      case 0xd1: // i16
        return this.#skip(at, 2)
      case 0xca: // f32
      case 0xce: // u32
      case 0xd2: // i32
        return this.#skip(at, 4)
      case 0xcb: // f64
      case 0xcf: // u64
      case 0xd3: // i64
        return this.#skip(at, 8)
      default:
        return this.#sized(type, at, depth)
    }
  }

  /** Scans extensions and the types that have a length field of 1, 2 or 4 bytes. */
  #sized(type: number, at: number, depth: number): number {
    if (type === 0xc1) return this.#stop('malformed')
    if (type >= 0xd4 && type <= 0xd8) return this.#extension(at, 1 << (type - 0xd4), depth)
    const width = sizeWidth(type)
    if (this.#end - at < width) return this.#truncated(at + width)
    const size = this.#size(at, width)
    const bodyAt = at + width
    if (type <= 0xc6) {
      this.#result.hasBinary = true
      return this.#charge(EXTENSION_BYTES) ? this.#skip(bodyAt, size) : STOP
    }
    if (type <= 0xc9) return this.#extension(bodyAt, size, depth)
    if (type <= 0xdb) return this.#skip(bodyAt, size)
    return type <= 0xdd ? this.#array(bodyAt, size, depth) : this.#map(bodyAt, size, depth)
  }

  #array(at: number, count: number, depth: number): number {
    if (!this.#checkContainer(at, count, depth)) return STOP
    let next = at
    for (let i = 0; i < count; i++) {
      next = this.#value(next, depth + 1)
      if (next < 0) return STOP
    }
    return next
  }

  #map(at: number, count: number, depth: number): number {
    if (!this.#checkContainer(at, 2 * count, depth)) return STOP
    let isIndexed = false
    let next = at
    for (let i = 0; i < count; i++) {
      if (!isIndexed && this.#mayBeIndex(next)) {
        isIndexed = true
        if (!this.#charge(INDEXED_BYTES)) return STOP
      }
      next = this.#value(next, depth + 1)
      if (next >= 0) next = this.#value(next, depth + 1)
      if (next < 0) return STOP
    }
    return next
  }

  /**
   * Checks the depth, count and memory of a container. Each value takes at least one byte, so a count above the
   * remaining input is malformed.
   */
  #checkContainer(at: number, values: number, depth: number): boolean {
    this.#valuesLeft -= values
    if (depth >= this.#depthMax) this.#stop('too-deep')
    else if (this.#valuesLeft < 0) this.#stop('too-many-values')
    else if (values > this.#end - at) this.#truncated(at + values)
    else return this.#charge(OBJECT_BYTES + values * SLOT_BYTES)
    return false
  }

  /** Whether V8 may treat the key at offset `at` as an array index. */
  #mayBeIndex(at: number): boolean {
    const type = this.#bytes[at] ?? 0
    // An extension may stand for any string.
    if ((type >= 0xc7 && type <= 0xc9) || (type >= 0xd4 && type <= 0xd8)) return true
    const width = type >= 0xd9 && type <= 0xdb ? sizeWidth(type) : 0
    if (width === 0 && (type < 0xa0 || type >= 0xc0)) return false
    const start = at + 1 + width
    const size = width === 0 ? type - 0xa0 : this.#size(at + 1, width)
    for (let i = 0; i < size; i++) {
      if (i === INDEX_DIGITS_MAX || !isDigit(this.#bytes[start + i] ?? 0)) return false
    }
    return size > 0
  }

  #extension(at: number, size: number, depth: number): number {
    const end = this.#skip(at, 1 + size)
    if (end < 0) return STOP
    const type = ((this.#bytes[at] ?? 0) << 24) >> 24
    const decodedBytes = this.#extensions?.decodedBytes(type, this.#bytes[at + 1])
    if (decodedBytes === undefined) return this.#stop('malformed')
    if (type > this.#result.highestType) this.#result.highestType = type
    if (!this.#charge(decodedBytes)) return STOP
    if (this.#extensions?.holdsValue(type) !== true) return end
    const outerEnd = this.#end
    this.#end = end
    const reached = this.#value(at + 1, depth)
    this.#end = outerEnd
    if (reached < 0) return STOP
    return reached === end ? end : this.#stop('malformed')
  }

  #skip(at: number, count: number): number {
    return count > this.#end - at ? this.#truncated(at + count) : at + count
  }

  #size(at: number, width: number): number {
    let size = 0
    for (let i = 0; i < width; i++) size = size * 256 + (this.#bytes[at + i] ?? 0)
    return size
  }

  #charge(bytes: number): boolean {
    this.#memoryLeft -= bytes
    if (this.#memoryLeft >= 0) return true
    this.#stop('too-many-values')
    return false
  }

  #truncated(wantedEnd: number): number {
    this.#result.end = wantedEnd
    return this.#stop('malformed')
  }

  #stop(fault: ScanFault): number {
    this.#result.fault ??= fault
    return STOP
  }
}

/**
 * Bytes of the length field: bin (c4-c6), ext (c7-c9) and str (d9-db) have 1, 2, 4; array (dc-dd) and map (de-df) 2, 4.
 */
function sizeWidth(type: number): number {
  if (type <= 0xc6) return 1 << (type - 0xc4)
  if (type <= 0xc9) return 1 << (type - 0xc7)
  if (type <= 0xdb) return 1 << (type - 0xd9)
  return type % 2 === 0 ? 2 : 4
}
