/**
 * Keeps the requeued calls of a lane sorted by position. After a burst there are tens of thousands, and they are added and
 * removed anywhere in the order. They are stored in short chunks, so that such a change moves the calls of only one chunk.
 */

/** A chunk that grows beyond this size is split in half. */
const CHUNK_SIZE_MAX = 256

interface Positioned {
  /** Unique within one `SlotOrder`. */
  readonly position: number
}

export class SlotOrder<T extends Positioned> {
  /** No chunk is empty, and all positions in a chunk are below those in the next chunk. */
  readonly #chunks: T[][] = []
  size = 0

  get last(): T | undefined {
    return this.#chunks.at(-1)?.at(-1)
  }

  add(call: T): void {
    this.size++
    const { chunk, chunkIndex, index } = this.#locate(call)
    if (chunk.length === 0) this.#chunks.push(chunk)
    chunk.splice(index, 0, call)
    if (chunk.length > CHUNK_SIZE_MAX) this.#chunks.splice(chunkIndex + 1, 0, chunk.splice(CHUNK_SIZE_MAX / 2))
  }

  /** Returns false if the call had already been removed. */
  remove(call: T): boolean {
    const { chunk, chunkIndex, index } = this.#locate(call)
    if (chunk[index] !== call) return false
    this.size--
    chunk.splice(index, 1)
    if (chunk.length === 0) this.#chunks.splice(chunkIndex, 1)
    return true
  }

  *ascending(): Generator<T> {
    for (const chunk of this.#chunks) yield* chunk
  }

  *descending(): Generator<T> {
    for (let index = this.#chunks.length - 1; index >= 0; index--) yield* (this.#chunks[index] as T[]).toReversed()
  }

  /** Returns where a call is, or where it belongs. If there is no chunk yet, `chunk` is a new array. */
  #locate({ position }: T): { chunk: T[]; chunkIndex: number; index: number } {
    const chunkIndex = Math.max(0, countLeading(this.#chunks, (chunk) => (chunk[0] as T).position <= position) - 1)
    const chunk = this.#chunks[chunkIndex] ?? []
    return { chunk, chunkIndex, index: countLeading(chunk, (call) => call.position < position) }
  }
}

/** Counts the items that match by binary search. They must all come before the items that do not match. */
function countLeading<T>(items: readonly T[], matches: (item: T) => boolean): number {
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (matches(items[middle] as T)) low = middle + 1
    else high = middle
  }
  return low
}
