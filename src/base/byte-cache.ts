/**
 * Caches values made from bytes. The same names, addresses, metas and relayed messages arrive again and again; the cache
 * saves decoding them each time, and holding many copies. It is a hash table of limited size: at its maximum, a new entry
 * replaces the one in its slot.
 */

/** The table starts small: at full size, all caches of a process together take a quarter of a megabyte. */
const SLOTS_MIN = 64

interface Slot<T> {
  readonly hash: number
  readonly bytes: Uint8Array
  readonly value: T
}

export class ByteCache<T> {
  #slots: Slot<T>[]
  readonly #slotsMax: number
  readonly #make: (bytes: Uint8Array) => T

  /** `slotsMax` must be a power of two. `make` must depend on the bytes alone; its results are shared, so never change them. */
  constructor(slotsMax: number, make: (bytes: Uint8Array) => T) {
    this.#slots = new Array(Math.min(SLOTS_MIN, slotsMax))
    this.#slotsMax = slotsMax
    this.#make = make
  }

  /** The value for the bytes from `start` up to `end`. `make` gets a copy of them, which the cache keeps. */
  get(source: Uint8Array, start: number = 0, end: number = source.length): T {
    const hash = hashOf(source, start, end)
    const slot = this.#slots[hash & (this.#slots.length - 1)]
    if (slot !== undefined && isPartOf(slot.bytes, source, start, end)) return slot.value
    if (slot !== undefined && this.#slots.length < this.#slotsMax) this.#grow()
    const copy = new Uint8Array(end - start)
    for (let i = start; i < end; i++) copy[i - start] = source[i] as number
    const value = this.#make(copy)
    this.#slots[hash & (this.#slots.length - 1)] = { hash, bytes: copy, value }
    return value
  }

  #grow(): void {
    const slots = new Array<Slot<T>>(2 * this.#slots.length)
    // Passes over the holes, which most slots are.
    this.#slots.forEach((slot) => {
      slots[slot.hash & (slots.length - 1)] = slot
    })
    this.#slots = slots
  }
}

function isPartOf(bytes: Uint8Array, source: Uint8Array, start: number, end: number): boolean {
  if (bytes.length !== end - start) return false
  for (let i = 0; i < bytes.length; i++) if (bytes[i] !== source[start + i]) return false
  return true
}

function hashOf(source: Uint8Array, start: number, end: number): number {
  let hash = end - start
  for (let i = start; i < end; i++) hash = (Math.imul(hash, 31) + (source[i] as number)) | 0
  return hash ^ (hash >>> 12)
}
