/**
 * Stores large service metadata by hash. This node's own metadata is kept with its encoding, so that other nodes can
 * fetch it. Metadata fetched from other nodes has a total size limit. Entries that no record refers to are
 * evicted, apart from a small cache. Entries in use are never evicted, so the store can be full.
 */
import type { ServiceMeta } from './record.ts'

/** The size of the cache of unused metadata. Decoded metadata can take ten times its weight on the heap. */
const UNUSED_WEIGHT_MAX = 128 * 1024
/** Replaced metadata is served for a while. Otherwise no fetch would succeed while changes are faster than fetches. */
const REPLACED_TICKS = 3
const REPLACED_BYTES_MAX = 8 * 1024 * 1024

interface MetaStoreParts {
  /** The approximate limit for the total size of fetched metadata, in bytes. */
  readonly weightMax: number
  /** Returns the hashes that records and instances refer to. */
  readonly inUse: () => ReadonlySet<string>
  /** Makes instances give up their previous metadata, which would otherwise block its own update in a full store. */
  readonly dropPrevious: () => void
}

interface StoredMeta {
  readonly meta: ServiceMeta
  readonly weight: number
}

export class MetaStore {
  readonly #parts: MetaStoreParts
  readonly #own = new Map<string, StoredMeta & { readonly bytes: Uint8Array }>()
  readonly #fetched = new Map<string, StoredMeta>()
  readonly #replaced = new Map<string, { readonly bytes: Uint8Array; ticksLeft: number }>()
  #replacedBytes = 0
  #weight = 0
  #weightAfterEviction = 0

  constructor(parts: MetaStoreParts) {
    this.#parts = parts
  }

  /** The approximate total size of fetched metadata, in bytes. */
  get weight(): number {
    return this.#weight
  }

  get size(): number {
    return this.#own.size + this.#fetched.size
  }

  get hasReplaced(): boolean {
    return this.#replaced.size > 0
  }

  get(hash: string): ServiceMeta | undefined {
    return (this.#own.get(hash) ?? this.#fetched.get(hash))?.meta
  }

  /** Returns the encoding of metadata that this node announces or has recently replaced. */
  ownBytes(hash: string): Uint8Array | undefined {
    return (this.#own.get(hash) ?? this.#replaced.get(hash))?.bytes
  }

  putOwn(hash: string, meta: ServiceMeta, bytes: Uint8Array): void {
    this.#own.getOrInsert(hash, { meta, bytes, weight: bytes.length })
  }

  /**
   * Moves metadata that this node has stopped announcing among the fetched entries, because other nodes may announce
   * the same hash.
   */
  releaseUnannounced(announced: () => ReadonlySet<string>): void {
    if (this.#own.size === 0) return
    const hashes = announced()
    for (const [hash, { meta, weight, bytes }] of this.#own) {
      if (hashes.has(hash)) continue
      this.#own.delete(hash)
      this.put(hash, meta, weight)
      if (!this.#replaced.delete(hash)) this.#replacedBytes += bytes.length
      this.#replaced.set(hash, { bytes, ticksLeft: REPLACED_TICKS })
    }
    this.#evictReplaced()
  }

  handleTick(): void {
    for (const replaced of this.#replaced.values()) replaced.ticksLeft--
    this.#evictReplaced()
    this.#evictUnused(UNUSED_WEIGHT_MAX)
  }

  /** Returns false if there is no room. */
  put(hash: string, meta: ServiceMeta, weight: number): boolean {
    if (this.get(hash) !== undefined) return true
    if (this.#weight > this.#weightAfterEviction + UNUSED_WEIGHT_MAX) this.#evictUnused(UNUSED_WEIGHT_MAX)
    if (!this.makeRoom(weight)) return false
    this.#fetched.set(hash, { meta, weight })
    this.#weight += weight
    return true
  }

  /** Evicts unused entries until `weight` more bytes fit. Returns false if they still do not fit. */
  makeRoom(weight: number): boolean {
    const fits = (): boolean => this.#weight + weight <= this.#parts.weightMax
    if (!fits()) this.#evictUnused(0)
    if (fits()) return true
    this.#parts.dropPrevious()
    this.#evictUnused(0)
    return fits()
  }

  /** Keeps the newest unused entries, up to a total of `keptWeight`. */
  #evictUnused(keptWeight: number): void {
    if (this.#weight <= keptWeight) return
    const used = this.#parts.inUse()
    let unusedWeight = 0
    for (const [hash, { weight }] of [...this.#fetched].reverse()) {
      if (used.has(hash)) continue
      unusedWeight += weight
      if (unusedWeight <= keptWeight) continue
      this.#fetched.delete(hash)
      this.#weight -= weight
    }
    this.#weightAfterEviction = this.#weight
  }

  #evictReplaced(): void {
    for (const [hash, { bytes, ticksLeft }] of this.#replaced) {
      if (ticksLeft > 0 && this.#replacedBytes <= REPLACED_BYTES_MAX) return
      this.#replaced.delete(hash)
      this.#replacedBytes -= bytes.length
    }
  }
}
