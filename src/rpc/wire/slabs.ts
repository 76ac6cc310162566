/** The pools of reusable buffers, called slabs, that all connections of a node share. */
import { newBytes } from './bytes.ts'

const SLAB_BYTES_MIN = 4_096
/** A larger slab is not returned to the pool. */
const SLAB_BYTES_KEPT_MAX = 262_144
/** The unused memory that a pool keeps for each size of slab. */
export const FREE_BYTES_MAX = 4_194_304

/** The pool of write buffers. `received` is the pool for input. */
export class Slabs {
  readonly received: ReceiveSlabs = new ReceiveSlabs()
  /** The buffers of sent fragments. They are reused, so that a stream does not allocate for each item. */
  readonly fragments: Uint8Array[] = []
  readonly #free: Uint8Array[] = []
  #freeBytes = 0

  /** Returns the most recently used slab, because it is likely to be in the processor's cache. */
  take(): Uint8Array {
    const slab = this.#free.pop()
    if (slab === undefined) return newBytes(SLAB_BYTES_MIN)
    this.#freeBytes -= slab.length
    return slab
  }

  /** The slab must not be used afterwards. */
  release(slab: Uint8Array): void {
    if (slab.length === 0 || slab.length > SLAB_BYTES_KEPT_MAX || this.#freeBytes + slab.length > FREE_BYTES_MAX) return
    this.#free.push(slab)
    this.#freeBytes += slab.length
  }
}

/** Fits one fragment with its frame header. */
export const SLAB_BYTES = 69_632
/** Fits what one read of a socket returns. */
const LONG_SLAB_BYTES = 262_144
/** Up to this size, memory is allocated instead of taken from the pool. */
export const SMALL_BYTES = 4_096

/**
 * A pool of slabs in two sizes for input that cannot be processed yet. They are reused because V8 starts a full garbage
 * collection after every 64 MiB allocated outside the heap, and a peer that sends only the starts of messages could
 * otherwise trigger that at will.
 */
export class ReceiveSlabs {
  readonly #free: Uint8Array[] = []
  readonly #freeLong: Uint8Array[] = []

  /** Returns a slab of `SLAB_BYTES`, which is not zeroed. */
  take(): Uint8Array {
    return this.#free.pop() ?? newBytes(SLAB_BYTES)
  }

  /** Returns a buffer of at least this size: a slab if the size suits one, and otherwise new memory. */
  takeFor(bytes: number): Uint8Array {
    if (bytes <= SMALL_BYTES || bytes > LONG_SLAB_BYTES) return newBytes(bytes)
    return bytes <= SLAB_BYTES ? this.take() : (this.#freeLong.pop() ?? newBytes(LONG_SLAB_BYTES))
  }

  /** Accepts any buffer, and pools it if it has the size of a slab. The buffer must not be used afterwards. */
  release(slab: Uint8Array): void {
    const free = slab.length === SLAB_BYTES ? this.#free : slab.length === LONG_SLAB_BYTES ? this.#freeLong : undefined
    if (free !== undefined && (free.length + 1) * slab.length <= FREE_BYTES_MAX) free.push(slab)
  }
}
