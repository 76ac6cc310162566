/**
 * Transfers service metadata that is too large for gossip. A record carries only the hash of such metadata. This class
 * requests each missing hash from a random node that announces it, retries with exponential backoff, and answers the
 * requests of other nodes.
 *
 * Metadata is content-addressed, so a reply is accepted from any node at any time if its hash matches. Time is counted
 * in ticks of about one second, and the bytes in flight are limited in both directions.
 */
import { type Random, randomInt } from '../../base/random.ts'
import { decodeMeta, encodeMessage } from './codec.ts'
import type { MetaStore } from './meta-store.ts'
import { FETCH_COUNT_MAX, META_HASH_DIGITS, type MetaRef } from './record.ts'

/** SHA-256 of the bytes, in hex. */
export type Sha256 = (bytes: Uint8Array) => string

interface MetaFetcherParts {
  readonly node: string
  readonly store: MetaStore
  readonly sha256: Sha256
  readonly random: Random
  readonly send: (node: string, bytes: Uint8Array) => void
  /** Returns the live nodes that announce the metadata with this hash. */
  readonly announcers: (hash: string) => string[]
  /** Called when no live node announces this hash any more. */
  readonly forget: (hash: string) => void
  /** Calls `enqueue` again for all large metadata that is still missing. */
  readonly enqueueAllMissing: () => void
}

interface FetchEntry {
  readonly ref: MetaRef
  attempts: number
  /** The earliest tick for the next request. It is infinite for metadata that turned out to be invalid. */
  dueTick: number
  /** True while a request is in flight. */
  isInFlight: boolean
}

/** The maximum number of hashes in the queue. The overflow is queued again once there is room. */
const QUEUED_MAX = 4_096
/** The maximum total size and number of the metadata objects that were requested and have not arrived. */
const IN_FLIGHT_BYTES_MAX = 8 * 1024 * 1024
const IN_FLIGHT_MAX = 256
const BACKOFF_TICKS_MAX = 32
/** The maximum number of bytes served per tick. A node that gets no reply asks again. */
const SERVED_BYTES_MAX = 32 * 1024 * 1024
/** After this many failed attempts, an entry can be evicted from a full queue. */
const ATTEMPTS_BEFORE_EVICTION = 3

export class MetaFetcher {
  readonly #parts: MetaFetcherParts
  readonly #queue = new Map<string, FetchEntry>()
  #tick = 0
  #inFlight = 0
  #inFlightBytes = 0
  #overflowed = false
  /** True if the store has run out of room since the last tick. */
  #isStoreFull = false
  readonly #served = new Set<string>()
  #servedBytes = 0

  constructor(parts: MetaFetcherParts) {
    this.#parts = parts
  }

  /** Whether any metadata is still missing. The caller must keep calling `handleTick` while this is true. */
  get isFetching(): boolean {
    return this.#queue.size > 0 || this.#overflowed
  }

  enqueue(ref: MetaRef): void {
    if (this.#queue.has(ref.hash)) return
    if (this.#queue.size >= QUEUED_MAX && !this.#evictOne()) {
      this.#overflowed = true
      return
    }
    this.#queue.set(ref.hash, { ref, attempts: 0, dueTick: 0, isInFlight: false })
  }

  /** Sends the requests that are due. Must be called after each input and each tick. */
  sendDueRequests(): void {
    if (this.#queue.size === 0) return
    const hashesByNode = new Map<string, string[]>()
    for (const entry of this.#queue.values()) {
      if (this.#isStoreFull || this.#inFlight >= IN_FLIGHT_MAX) break
      if (entry.dueTick > this.#tick || entry.isInFlight || !this.#fits(entry.ref.bytes)) continue
      const node = this.#beginRequest(entry)
      if (node !== undefined) hashesByNode.getOrInsert(node, []).push(entry.ref.hash)
    }
    for (const [to, hashes] of hashesByNode) this.#sendRequests(to, hashes)
  }

  handleTick(): void {
    this.#tick++
    this.#served.clear()
    this.#servedBytes = 0
    this.#isStoreFull = false
    for (const entry of this.#queue.values()) {
      if (entry.dueTick <= this.#tick) this.#endRequest(entry, entry.dueTick)
      // Invalid metadata stays in the queue only as long as a node announces it.
      else if (entry.dueTick === Number.POSITIVE_INFINITY) this.#announcers(entry)
    }
    if (!this.#overflowed || this.#queue.size >= QUEUED_MAX) return
    this.#overflowed = false
    this.#parts.enqueueAllMissing()
  }

  /**
   * Answers a request for this node's metadata. Each node gets each body at most once per tick. Returns false if
   * nothing was sent.
   */
  handleFetch(node: string, hashes: readonly string[]): boolean {
    const bodies = hashes.map((hash) => this.#serve(node, hash)).filter((bytes) => bytes !== undefined)
    if (bodies.length === 0) return false
    this.#parts.send(node, encodeMessage({ kind: 'bodies', bodies }))
    return true
  }

  /**
   * Stores received metadata and returns its hash, or the reason for dropping it. Bytes that were not requested are
   * never decoded.
   */
  handleBody(bytes: Uint8Array): { readonly hash: string } | 'unwanted' | 'malformed' | 'no-room' {
    if (!this.#isExpectedSize(bytes.length)) return 'unwanted'
    const hash = metaHash(this.#parts.sha256, bytes)
    const entry = this.#queue.get(hash)
    if (entry === undefined || entry.ref.bytes !== bytes.length) return 'unwanted'
    const decoded = decodeMeta(bytes)
    if (decoded === undefined) {
      // The hash matches, so a second request would return the same invalid bytes. The entry stays to prevent that.
      this.#endRequest(entry, Number.POSITIVE_INFINITY)
      return 'malformed'
    }
    if (!this.#parts.store.put(hash, decoded.meta, decoded.weight)) {
      this.#endRequest(entry, this.#tick + BACKOFF_TICKS_MAX)
      return 'no-room'
    }
    this.#endRequest(entry, Number.POSITIVE_INFINITY)
    this.#queue.delete(hash)
    return { hash }
  }

  /**
   * Chooses a node to ask and marks the request as in flight. Returns `undefined` if no node has the metadata or the
   * store is full.
   */
  #beginRequest(entry: FetchEntry): string | undefined {
    const { store, random } = this.#parts
    const { bytes } = entry.ref
    const nodes = this.#announcers(entry)
    const node = nodes[randomInt(random, nodes.length)]
    if (node === undefined) return undefined
    this.#isStoreFull = !store.makeRoom(this.#inFlightBytes + bytes)
    if (this.#isStoreFull) return undefined
    entry.attempts++
    entry.dueTick = this.#tick + Math.min(BACKOFF_TICKS_MAX, 2 ** entry.attempts)
    entry.isInFlight = true
    this.#inFlight++
    this.#inFlightBytes += bytes
    return node
  }

  /** Returns the nodes that can serve the metadata. If there are none, removes the entry from the queue. */
  #announcers({ ref }: FetchEntry): string[] {
    const nodes = this.#parts.announcers(ref.hash)
    if (nodes.length > 0) return nodes
    this.#queue.delete(ref.hash)
    this.#parts.forget(ref.hash)
    return []
  }

  #sendRequests(to: string, hashes: readonly string[]): void {
    const { node, send } = this.#parts
    for (let offset = 0; offset < hashes.length; offset += FETCH_COUNT_MAX) {
      send(to, encodeMessage({ kind: 'fetch', node, hashes: hashes.slice(offset, offset + FETCH_COUNT_MAX) }))
    }
  }

  #serve(node: string, hash: string): Uint8Array | undefined {
    const bytes = this.#parts.store.ownBytes(hash)
    const key = `${hash} ${node}`
    if (bytes === undefined || this.#served.has(key) || this.#servedBytes + bytes.length > SERVED_BYTES_MAX)
      return undefined
    this.#served.add(key)
    this.#servedBytes += bytes.length
    return bytes
  }

  #fits(bytes: number): boolean {
    return this.#inFlightBytes === 0 || this.#inFlightBytes + bytes <= IN_FLIGHT_BYTES_MAX
  }

  #isExpectedSize(length: number): boolean {
    for (const { ref } of this.#queue.values()) if (ref.bytes === length) return true
    return false
  }

  /** Ends the entry's request, if one is in flight, and sets the tick of the next attempt. */
  #endRequest(entry: FetchEntry, dueTick: number): void {
    if (entry.isInFlight) {
      this.#inFlight--
      this.#inFlightBytes -= entry.ref.bytes
    }
    entry.isInFlight = false
    entry.dueTick = dueTick
  }

  #evictOne(): boolean {
    for (const [hash, entry] of this.#queue) {
      if (entry.attempts < ATTEMPTS_BEFORE_EVICTION) continue
      this.#endRequest(entry, 0)
      this.#queue.delete(hash)
      this.#overflowed = true // `enqueueAllMissing` adds the evicted entry again later.
      return true
    }
    return false
  }
}

/** Returns the content address of encoded metadata: the first 128 bits of its SHA-256. */
export function metaHash(sha256: Sha256, bytes: Uint8Array): string {
  return sha256(bytes).slice(0, META_HASH_DIGITS)
}
