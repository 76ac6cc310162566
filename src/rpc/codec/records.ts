/**
 * A record is an object whose keys travel as one string, once in each payload, which saves both sides the work for each
 * key. The two sides share no state. Only payloads in the form `'records'` contain records.
 *
 *     record = an array of: head | value...
 *     head   = an extension of the type `Extension.record`: number of keys u8 | index of the shape u8 | keys?
 *
 * The first record of a shape in a payload has the next free index and the keys, which are separated by zero bytes.
 */
import { constructorOf, LEARN_EVERY, LEARN_EVERY_MAX, SAFE_KEY } from './shapes.js'

const SEPARATOR = '\0'
/** An object with more keys is treated as a hash table, as `JSON.parse` does. */
const KEYS_MAX = 127
export const PAYLOAD_SHAPES_MAX = 256
/** The size of the body of a head without its keys. */
export const RECORD_HEAD_BYTES = 2
/** Peers choose the keys, so the cache is emptied when its estimated memory reaches this limit. */
const CACHED_BYTES_MAX = 16_777_216
/** The estimated memory for each key, without its characters. A shape counts as ten more keys. */
const KEY_BYTES = 48
/** The same estimate for a constructor. */
const CODE_BYTES = 256
/** Only one in this many unknown shapes is added, so that keys that never repeat, such as IDs, cost little. */
const ADD_EVERY = 16

export class RecordShape {
  readonly keys: readonly string[]
  /** For the writer: the encoded keys, the last payload that defined this shape, and its index in that payload. */
  bytes: Uint8Array | undefined
  payload = -1
  index = 0
  /** For the reader: whether an object of this shape has been built, and the constructor for further objects. */
  isUsed = false
  construct: (new (values: readonly unknown[]) => object) | undefined

  constructor(keys: readonly string[]) {
    this.keys = keys
  }
}

export class RecordCache {
  /** Indexed by the keys of a shape as they were sent, or by their hash. */
  readonly #shapes = new Map<string | number, RecordShape>()
  readonly #addEvery: number
  #learnEvery: number
  #bytes = 0
  #misses = 0
  #filledKeys = 0

  /** `learnEvery` replaces the intervals at which shapes are added and constructors are compiled. */
  constructor(learnEvery?: number) {
    this.#addEvery = learnEvery ?? ADD_EVERY
    this.#learnEvery = learnEvery ?? LEARN_EVERY
  }

  /** Returns the shape that has these keys, if it is known or is added now. */
  forKeys(keys: readonly string[], hash: number): RecordShape | undefined {
    const known = this.#shapes.get(hash)
    if (known?.keys.length === keys.length && keys.every((key, i) => key === known.keys[i])) return known
    return ++this.#misses % this.#addEvery === 0 && areSafe(keys) ? this.#add(hash, new RecordShape(keys)) : undefined
  }

  /** Returns the shape for the keys of a head. Throws a plain Error if they are malformed. */
  forText(text: string): RecordShape {
    return this.#shapes.get(text) ?? this.#add(text, parseShape(text))
  }

  /** Adding properties one by one is several times slower than a constructor, and makes a wide object a hash table. */
  build(shape: RecordShape, values: readonly unknown[]): object {
    if (shape.construct !== undefined) return new shape.construct(values)
    if (shape.isUsed) this.#filledKeys += values.length
    shape.isUsed = true
    if (this.#filledKeys >= this.#learnEvery) this.#learn(shape)
    return fill({}, shape.keys, values)
  }

  #add(id: string | number, shape: RecordShape): RecordShape {
    this.#charge(shape.keys.reduce((bytes, key) => bytes + KEY_BYTES + 2 * key.length, 10 * KEY_BYTES))
    this.#shapes.set(id, shape)
    return shape
  }

  #learn(shape: RecordShape): void {
    this.#filledKeys = 0
    this.#learnEvery = Math.min(1.002 * this.#learnEvery, LEARN_EVERY_MAX)
    this.#charge(CODE_BYTES * (shape.keys.length + 10))
    try {
      shape.construct = constructorOf('v', shape.keys, (i) => `v[${i}]`)
    } catch (error) {
      if (error instanceof EvalError) this.#learnEvery = Number.POSITIVE_INFINITY
    }
  }

  #charge(bytes: number): void {
    this.#bytes += bytes
    if (this.#bytes <= CACHED_BYTES_MAX) return
    this.#shapes.clear()
    this.#bytes = bytes
  }
}

export function encodeShape({ keys }: RecordShape): Uint8Array {
  return new TextEncoder().encode(keys.join(SEPARATOR))
}

/** Throws a plain Error if a record cannot have these keys. */
export function parseShape(text: string): RecordShape {
  const keys = text.split(SEPARATOR, KEYS_MAX + 1)
  if (!areSafe(keys)) throw new Error('malformed keys of a record')
  return new RecordShape(keys)
}

export function fill(object: Record<string, unknown>, keys: readonly string[], values: readonly unknown[]): object {
  for (let i = 0; i < keys.length; i++) object[keys[i] as string] = values[i]
  return object
}

function areSafe(keys: readonly string[]): boolean {
  return keys.length > 0 && keys.length <= KEYS_MAX && keys.every((key) => SAFE_KEY.test(key))
}
