/** Buffers the unread bytes of a stream. It grows only with the bytes that arrive, never with an announced length. */
import { EMPTY_BYTES } from '../../base/bytes.ts'

export class ReceiveBuffer {
  #bytes: Uint8Array = EMPTY_BYTES
  #start = 0
  #end = 0

  size(): number {
    return this.#end - this.#start
  }

  /** A view that is valid until the next `append`. */
  view(): Uint8Array {
    return this.#bytes.subarray(this.#start, this.#end)
  }

  append(chunk: Uint8Array): void {
    if (this.#end + chunk.length > this.#bytes.length) this.#makeRoom(chunk.length)
    this.#bytes.set(chunk, this.#end)
    this.#end += chunk.length
  }

  consume(count: number): void {
    this.#start += count
    if (this.#start < this.#end) return
    this.#start = 0
    this.#end = 0
  }

  /** Replaces all bytes with these, without copying. */
  replace(bytes: Uint8Array): void {
    this.#bytes = bytes
    this.#start = 0
    this.#end = bytes.length
  }

  /**
   * Moves the unread bytes to the front if at least half of the buffer is free then, or else to a buffer of twice the
   * size.
   */
  #makeRoom(count: number): void {
    const kept = this.view()
    const needed = kept.length + count
    const isMoved = needed <= this.#bytes.length && kept.length <= this.#bytes.length / 2
    const target = isMoved ? this.#bytes : new Uint8Array(Math.max(needed, this.#bytes.length * 2))
    target.set(kept)
    this.#bytes = target
    this.#start = 0
    this.#end = kept.length
  }
}
