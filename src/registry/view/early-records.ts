/**
 * Buffers service records that arrive before membership has reported their node or its new boot ID. Only the newest
 * boot of each node is kept. When the limits are exceeded, the oldest entries are evicted, and a later push/pull
 * restores them.
 */
import { NodeRecords } from '../records/node-records.ts'

export interface EarlyLimits {
  readonly nodesMax: number
  readonly weightMax: number
}

interface Entry {
  readonly records: NodeRecords
  /** The approximate bytes with which this entry is counted in the total. */
  weight: number
}

export class EarlyRecordBuffer {
  readonly #limits: EarlyLimits
  readonly #entries = new Map<string, Entry>()
  #weight = 0
  #evictedCount = 0

  constructor(limits: EarlyLimits) {
    this.#limits = limits
  }

  get size(): number {
    return this.#entries.size
  }

  /** The number of entries that have been evicted. */
  get evictedCount(): number {
    return this.#evictedCount
  }

  get(node: string): NodeRecords | undefined {
    return this.#entries.get(node)?.records
  }

  /**
   * Returns the records of this boot, creating them and replacing an older boot if necessary. Returns `undefined` if a
   * newer boot is buffered.
   */
  getOrCreate(node: string, bootId: string): NodeRecords | undefined {
    const existing = this.get(node)
    if (existing !== undefined && existing.bootId >= bootId) return existing.bootId === bootId ? existing : undefined
    const records = new NodeRecords(node, bootId)
    this.add(records)
    return records
  }

  /** Adds the records of a boot, unless the table has a newer one. */
  add(records: NodeRecords): void {
    const existing = this.get(records.node)
    if (existing !== undefined && existing.bootId > records.bootId) return
    this.remove(records.node)
    this.#entries.set(records.node, { records, weight: 0 })
    this.updateWeight(records)
  }

  /** Called when membership reports this boot. Removes and returns its records, and discards those of an older boot. */
  claim(node: string, bootId: string): NodeRecords | undefined {
    const existing = this.get(node)
    if (existing === undefined || existing.bootId > bootId) return undefined
    this.remove(node)
    return existing.bootId === bootId ? existing : undefined
  }

  remove(node: string): void {
    this.#weight -= this.#entries.get(node)?.weight ?? 0
    this.#entries.delete(node)
  }

  /** Must be called after buffered records have changed, so that the size limit is enforced. */
  updateWeight(records: NodeRecords): void {
    const entry = this.#entries.get(records.node)
    if (entry?.records !== records) return
    this.#weight += records.weight - entry.weight
    entry.weight = records.weight
    this.#evict()
  }

  values(): NodeRecords[] {
    return Array.from(this.#entries.values(), (entry) => entry.records)
  }

  /** Evicts the oldest entries until the buffer is within its limits. */
  #evict(): void {
    for (const node of this.#entries.keys()) {
      if (this.#entries.size <= this.#limits.nodesMax && this.#weight <= this.#limits.weightMax) break
      this.remove(node)
      this.#evictedCount++
    }
  }
}
