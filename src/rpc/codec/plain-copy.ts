/**
 * Copies plain data directly, which saves a local call the encoding and decoding of its values. It knows only the values
 * that the built-in codecs return unchanged. A value with anything else in it, or near a limit, is left to the codec as
 * a whole, so the codec alone decides what is converted or refused.
 */
import { isDigit } from '../../base/index-keys.ts'
import { DATE_BYTES, EXTENSION_BYTES, OBJECT_BYTES, SLOT_BYTES } from '../../base/msgpack-scan.ts'
import { ignoreRejection } from '../../base/promises.ts'
import { hasObjectOrNullPrototype } from '../../base/value-kinds.ts'
import type { PayloadCodec } from './codec.ts'
import { RecordCache, type RecordShape } from './records.ts'
import { hasSymbolData } from './symbol-keys.ts'
import { DEPTH_MAX, isKeyPreserved } from './values.ts'

/** The estimated size of an encoded value, without its characters or bytes. The true size is at most three times that. */
const VALUE_BYTES = 5
/** Up to this estimate, a value is certain to be within the limits of the codec. */
const BYTES_MAX = 4 * 2 ** 20
/** V8 never keeps a shorter string as a slice of another one. */
const SLICE_LENGTH_MIN = 13
const NOT_PLAIN = Symbol('not plain')
const OTHER_SHAPE = Symbol('other shape')
const NAMES = { notPlain: NOT_PLAIN, otherShape: OTHER_SHAPE }

const shapes = new RecordCache()
/** The shape of the last object at each depth. The next object at that depth probably has the same shape. */
const lastShapes = new Array<RecordShape | undefined>(DEPTH_MAX).fill(undefined)

export class PlainCopy {
  value: unknown
  /** The estimated size of the encoded value. */
  bytes = 0
  /** The estimated memory of the copy, without its strings and binary data. */
  heapBytes = 0
  readonly #isOwn: boolean
  readonly #bytesMax: number

  private constructor(isOwn: boolean, bytesMax: number) {
    this.#isOwn = isOwn
    this.#bytesMax = bytesMax
  }

  /**
   * Returns `undefined` if the codec is needed, which a custom codec always is. Never throws. `isOwn` says that shoal has
   * built the value, so that it has no symbol keys. Searching for those takes most of the time.
   */
  static tryOf(
    codec: PayloadCodec,
    value: unknown,
    isOwn = false,
    bytesMax: number = BYTES_MAX,
  ): PlainCopy | undefined {
    if (codec.name !== 'msgpack') return undefined
    const copy = new PlainCopy(isOwn, bytesMax)
    try {
      copy.value = copy.of(value, 0)
    } catch {
      return undefined // A getter threw, which the codec reports.
    }
    return copy.value === NOT_PLAIN || copy.bytes + copy.heapBytes > bytesMax ? undefined : copy
  }

  /** Public only so that generated code can use it. */
  of(value: unknown, depth: number): unknown {
    if (typeof value === 'string') return this.text(value)
    if (typeof value === 'object') return value === null ? null : this.#container(value, depth)
    if (typeof value === 'bigint') return BigInt.asIntN(64, value) === value ? value : NOT_PLAIN
    return typeof value === 'function' || typeof value === 'symbol' ? NOT_PLAIN : value
  }

  /** Copies the characters, because a slice would keep its whole source in memory. Public only for generated code. */
  text(text: string): string {
    this.bytes += text.length
    return text.length < SLICE_LENGTH_MIN || this.#isOwn || this.bytes > this.#bytesMax ? text : ` ${text}`.slice(1)
  }

  #container(value: object, depth: number): unknown {
    if (depth >= DEPTH_MAX || this.bytes + this.heapBytes > this.#bytesMax) return NOT_PLAIN
    if (Array.isArray(value)) return this.#array(value, depth + 1)
    if (ArrayBuffer.isView(value)) return this.#binary(value)
    if (value instanceof Date) {
      this.heapBytes += DATE_BYTES
      return new Date(value.getTime())
    }
    if (!this.#isOwn && hasSymbolData(value)) return NOT_PLAIN
    const copy = lastShapes[depth]?.copy?.(this, value, depth + 1) ?? OTHER_SHAPE
    return copy === OTHER_SHAPE ? this.#object(value as Record<string, unknown>, depth) : copy
  }

  #array(items: readonly unknown[], depth: number): unknown {
    const { length } = items
    this.count(length, 0)
    if (this.heapBytes > this.#bytesMax) return NOT_PLAIN
    // Without `new`, the array is not subject to pretenuring. See `asPlain`.
    const copy = Array<unknown>(length)
    for (let i = 0; i < length; i++) {
      const item = this.of(items[i], depth)
      if (item === NOT_PLAIN) return item
      copy[i] = item
    }
    return copy
  }

  #object(object: Record<string, unknown>, depth: number): unknown {
    if (!hasObjectOrNullPrototype(object)) {
      ignoreRejection(object) // A getter may have created a promise just for this read, so nothing awaits it.
      return NOT_PLAIN
    }
    if (typeof object['toJSON'] === 'function') return NOT_PLAIN
    const keys = Object.keys(object)
    if (keys.length * SLOT_BYTES > this.#bytesMax) return NOT_PLAIN
    const [first = ''] = keys
    // Array indexes come first, and need the care of `index-keys.ts`.
    if (isDigit(first.charCodeAt(0)) || first === 'rawJSON') return NOT_PLAIN
    const shape = shapes.forKeys(keys)
    lastShapes[depth] = shape
    const known = shape?.copy?.(this, object, depth + 1) ?? OTHER_SHAPE
    if (known !== OTHER_SHAPE) return known
    if (shape !== undefined) shapes.noteCopy(shape, copierText, NAMES)
    const copy: Record<string, unknown> = {}
    let characters = 0
    for (const key of keys) {
      const item = this.of(object[key], depth + 1)
      if (item === NOT_PLAIN || key === '__proto__' || !isKeyPreserved(key)) return NOT_PLAIN
      copy[key] = item
      characters += key.length
    }
    this.count(keys.length, characters)
    return copy
  }

  /** An empty array may have a detached buffer, which the codec refuses. */
  #binary(view: ArrayBufferView): unknown {
    if (!(view instanceof Uint8Array) || view.length === 0 || view.length > this.#bytesMax) return NOT_PLAIN
    this.bytes += view.length
    this.heapBytes += EXTENSION_BYTES
    const copy = Buffer.allocUnsafeSlow(view.length)
    copy.set(view)
    return view instanceof Buffer ? copy : new Uint8Array(copy.buffer)
  }

  /** Counts a container with these values, and keys of that many characters. Public only for generated code. */
  count(values: number, characters: number): void {
    this.bytes += VALUE_BYTES * values + characters
    this.heapBytes += OBJECT_BYTES + SLOT_BYTES * values
  }
}

/** Code that copies an object like `PlainCopy.of`, or returns `OTHER_SHAPE`. The keys of a shape need no escaping. */
function copierText(keys: readonly string[]): string {
  const steps = keys.map(
    (key, i) => `
    let v${i} = object["${key}"]
    if (typeof v${i} === 'string') v${i} = copy.text(v${i})
    else if (typeof v${i} !== 'number' && (v${i} = copy.of(v${i}, depth)) === notPlain) return notPlain`,
  )
  return `(copy, object, depth) => {
    let i = 0
    for (const key in object) if (key !== keys[i++]) return otherShape
    if (i !== ${keys.length} || typeof object.toJSON === 'function') return otherShape
    const prototype = Object.getPrototypeOf(object)
    if (prototype !== Object.prototype && prototype !== null) return otherShape ${steps.join('')}
    copy.count(${keys.length}, ${keys.join('').length})
    return new Plain(${keys.map((_, i) => `v${i}`)})
  }`
}
