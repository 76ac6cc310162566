/**
 * Copies the binary data of an item of a local stream. The producer runs ahead of the reader, so it may refill a buffer
 * before the reader has seen the item. A remote stream is not affected, because it encodes each item at once.
 */

import { isDataView } from 'node:util/types'
import { copyOf } from '../../base/index-keys.ts'
import { isPlainObject, kindOf } from '../../base/value-kinds.ts'
import { DEPTH_MAX } from '../codec/values.ts'

/** The copy of one item. Containers that hold binary data are copied too, and all other values stay shared. */
export class BinaryCopy {
  /** The number of bytes that were copied. */
  bytes = 0
  readonly value: unknown
  /** The result for each nested object, so that shared and circular references are visited once. */
  #results: Map<object, unknown> | undefined

  constructor(item: unknown) {
    this.value = typeof item === 'object' && item !== null ? this.#object(item, 0) : item
  }

  #nested(value: unknown, depth: number): unknown {
    // No deeper value can be sent to another node.
    if (typeof value !== 'object' || value === null || depth > DEPTH_MAX) return value
    this.#results ??= new Map()
    if (!this.#results.has(value)) {
      this.#results.set(value, value)
      this.#results.set(value, this.#object(value, depth))
    }
    return this.#results.get(value)
  }

  #object(value: object, depth: number): unknown {
    const kind = kindOf(value)
    if (kind === 'binary') return this.#binary(value as ArrayBufferView | ArrayBuffer)
    if (kind === 'array') return this.#tryCopyList(value as unknown[], depth) ?? value
    if (isPlainObject(value)) {
      const values = this.#tryCopyList(Object.values(value), depth)
      if (values === undefined) return value
      const copy = copyOf(value)
      for (const [at, key] of Object.keys(copy).entries()) copy[key] = values[at]
      return Object.setPrototypeOf(copy, Object.getPrototypeOf(value))
    }
    if (kind !== 'map' && kind !== 'set') return value
    const members = this.#tryCopyList([...(value as Iterable<unknown>)], depth)
    if (members === undefined) return value
    return kind === 'map' ? new Map(members as [unknown, unknown][]) : new Set(members)
  }

  #binary(value: ArrayBufferView | ArrayBuffer): unknown {
    this.bytes += value.byteLength
    if (!ArrayBuffer.isView(value)) return value.slice(0)
    const { byteOffset, byteLength } = value
    if (isDataView(value)) return new DataView(value.buffer.slice(byteOffset, byteOffset + byteLength))
    // This method keeps the class of any typed array. The `slice` method of a Buffer would share its memory.
    return Uint8Array.prototype.slice.call(value)
  }

  /** Returns `undefined` if the list has no binary data. */
  #tryCopyList(list: readonly unknown[], depth: number): unknown[] | undefined {
    let copy: unknown[] | undefined
    for (let at = 0; at < list.length; at++) {
      const result = this.#nested(list[at], depth + 1)
      if (Object.is(result, list[at])) continue
      copy ??= [...list]
      copy[at] = result
    }
    return copy
  }
}
