/**
 * Limits incoming gossip streams: the total number, the number per address, and the bytes that they buffer together.
 * This class only does the accounting. The transport opens and closes the streams.
 */
import { addCount } from '../../base/counters.ts'

interface SlotLimits {
  readonly streams: number
  readonly perAddress: number
  /** The limit for the bytes received on all open streams together. */
  readonly bytes: number
}

interface Slot {
  readonly address: string
  bytes: number
}

export class StreamSlots {
  readonly #limits: SlotLimits
  readonly #slots = new Map<number, Slot>()
  readonly #perAddress = new Map<string, number>()
  #bytes = 0

  constructor(limits: SlotLimits) {
    this.#limits = limits
  }

  /** Takes a slot for a new stream. Returns false if the total limit or the limit for this address has been reached. */
  open(id: number, address: string): boolean {
    const ofAddress = this.#perAddress.get(address) ?? 0
    if (ofAddress >= this.#limits.perAddress || this.#slots.size >= this.#limits.streams) return false
    this.#slots.set(id, { address, bytes: 0 })
    this.#perAddress.set(address, ofAddress + 1)
    return true
  }

  /** Counts received bytes. Returns false if they exceed the shared limit, in which case the stream must be closed. */
  receive(id: number, bytes: number): boolean {
    const slot = this.#slots.get(id)
    if (slot === undefined || this.#bytes + bytes > this.#limits.bytes) return false
    slot.bytes += bytes
    this.#bytes += bytes
    return true
  }

  release(id: number): void {
    const slot = this.#slots.get(id)
    if (slot === undefined) return
    this.#slots.delete(id)
    this.#bytes -= slot.bytes
    addCount(this.#perAddress, slot.address, -1)
  }
}
