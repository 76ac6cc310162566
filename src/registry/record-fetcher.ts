/**
 * Transfers changes to one node's records that gossip could not carry, because they exceed a packet or because earlier
 * changes are missing here.
 *
 * The gossiped message names a holder: a node that has the revision. A node that lacks the revision fetches the
 * difference from a holder, and only then relays an announcement, with itself as the holder. The transfers thus follow
 * the paths of gossip, and the owner serves a few dozen nodes however large the cluster is.
 *
 * If a fetch fails, the next holder is asked at once. If a fetch is not answered, the next holder is asked at the next
 * tick. The owner is the last resort.
 */
import { encodeMessage } from './records/codec.ts'
import type { RegistryEffect } from './records/effects.ts'
import type { Change, DeltaRequest, DigestEntry } from './records/messages.ts'
import type { NodeRecords } from './records/node-records.ts'
import type { ClusterView } from './view/cluster-view.ts'

interface RecordFetcherParts {
  readonly node: string
  readonly view: ClusterView
  readonly emit: (effect: RegistryEffect) => void
}

interface Fetch {
  readonly records: NodeRecords
  /** The latest announced revision. */
  rev: number
  /** The holders of that revision that have not been asked yet. */
  holders: string[]
  /** The node that is being asked, or that will be asked as soon as membership can start an exchange with it. */
  source: string | undefined
  isSent: boolean
}

const HOLDERS_MAX = 8
/** Beyond this many owners, missing changes are repaired by push/pull. */
const FETCHES_MAX = 4_096

export class RecordFetcher {
  readonly #parts: RecordFetcherParts
  /** By the name of the owner. */
  readonly #fetches = new Map<string, Fetch>()

  constructor(parts: RecordFetcherParts) {
    this.#parts = parts
  }

  /** Records that `holder` has a revision which is missing here. Returns false if it will not be fetched. */
  addHolder(records: NodeRecords, rev: number, holder: string): boolean {
    let fetch = this.#fetches.get(records.node)
    if (fetch?.records !== records) {
      if (fetch === undefined && this.#fetches.size >= FETCHES_MAX) return false
      fetch = { records, rev, holders: [], source: undefined, isSent: false }
      this.#fetches.set(records.node, fetch)
    }
    // The reply to a request that is already in flight may lack a later revision, so its source must be asked again.
    const isAsked = holder === fetch.source && !(fetch.isSent && rev > fetch.rev)
    if (rev > fetch.rev) {
      fetch.rev = rev
      fetch.holders = []
    }
    const isNew = rev === fetch.rev && !isAsked && !fetch.holders.includes(holder)
    if (!isNew || fetch.holders.length >= HOLDERS_MAX) return true
    fetch.holders.push(holder)
    if (fetch.source === undefined) this.#askNext(fetch, undefined)
    return true
  }

  /** Brings the records of a live node up to date: by a fetch if a holder was named, and otherwise by a push/pull. */
  catchUp(node: string): void {
    const fetch = this.#fetches.get(node)
    if (fetch === undefined || !this.#isDue(fetch)) this.#parts.emit({ type: 'sync', node })
    else if (fetch.source === undefined) this.#askNext(fetch, node)
  }

  handleTick(): void {
    const { view } = this.#parts
    for (const [node, fetch] of this.#fetches) {
      const { records } = fetch
      fetch.source = undefined
      if (!records.isBehind || !(view.isCurrent(records) || view.early.get(node) === records))
        this.#fetches.delete(node)
    }
    for (const node of view.behind()) this.catchUp(node)
  }

  /** Returns the next request for this peer, if there is one. */
  takeRequest(peer: string): Uint8Array | undefined {
    const fetch = this.#unsentFor(peer)
    if (fetch === undefined) return undefined
    fetch.isSent = true
    const { records } = fetch
    const { node, bootId, rev } = records
    return encodeMessage({ kind: 'want', node, bootId, rev, services: [...records.services()] })
  }

  /** Must be called when a request to this peer has ended, after its reply has been applied. */
  handleEnd(peer: string): void {
    for (const fetch of this.#fetches.values()) {
      if (fetch.source === peer && fetch.isSent) this.#askNext(fetch, undefined)
    }
    // Membership has only one exchange with a peer at a time, so other requests may have waited.
    if (this.#unsentFor(peer) !== undefined) this.#parts.emit({ type: 'sync', node: peer })
  }

  /**
   * Must be called when a fetch or a push/pull has advanced these records. Returns the announcement to relay, if one
   * was held back.
   */
  handleAdvanced(records: NodeRecords): Uint8Array | undefined {
    const { node, bootId, rev } = records
    if (this.#fetches.get(node)?.records !== records) return undefined
    if (!records.isBehind) this.#fetches.delete(node)
    return encodeMessage({ kind: 'announce', node, bootId, rev, holder: this.#parts.node })
  }

  #askNext(fetch: Fetch, lastResort: string | undefined): void {
    const { view, emit } = this.#parts
    fetch.source = undefined
    fetch.isSent = false
    if (!this.#isDue(fetch)) return
    fetch.holders = fetch.holders.filter((holder) => view.isPeer(holder))
    fetch.source = fetch.holders.shift() ?? lastResort
    if (fetch.source !== undefined) emit({ type: 'sync', node: fetch.source })
  }

  #unsentFor(peer: string): Fetch | undefined {
    for (const fetch of this.#fetches.values()) {
      if (fetch.source === peer && !fetch.isSent && this.#isDue(fetch)) return fetch
    }
    return undefined
  }

  #isDue({ records }: Fetch): boolean {
    return records.isBehind && this.#parts.view.isCurrent(records)
  }
}

/**
 * Answers a request with the changes since the requester's revision, or returns `undefined` if there are none here.
 * Only the owner remembers removals, so they are derived from the services that the requester lists.
 */
export function deltaFor(request: DeltaRequest, all: Iterable<NodeRecords>): (DigestEntry & Change) | undefined {
  const { node, bootId, rev: base, services } = request
  for (const held of all) {
    if (held.node !== node) continue
    if (held.bootId !== bootId || held.rev <= base) return undefined
    const { rev, records } = held.toSet()
    const removed = services.filter((service) => held.get(service) === undefined).map((service) => ({ service, rev }))
    return { node, bootId, base, rev, records: records.filter((record) => record.rev > base), removed }
  }
  return undefined
}
