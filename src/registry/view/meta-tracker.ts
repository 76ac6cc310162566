/**
 * Tracks which records refer to large metadata that has not arrived, and updates their instances when it arrives.
 * `records/meta-fetcher.ts` fetches the metadata, and `records/meta-store.ts` stores it.
 */
import type { NodeRecords, StoredRecord } from '../records/node-records.ts'
import { type MetaRef, NO_META, type RegistryRecord } from '../records/record.ts'

interface RecordOwner {
  readonly node: string
  readonly records: NodeRecords | undefined
}

interface MetaTrackerParts<Member> {
  readonly members: ReadonlyMap<string, Member>
  /** Whether the member is live, and its boot ID and address are known. */
  readonly isShown: (member: Member) => boolean
  /** Called when the metadata that an instance shows has changed. */
  readonly reindex: (member: Member, service: string) => void
  readonly fetchMeta: ((ref: MetaRef) => void) | undefined
}

export class MetaTracker<Member extends RecordOwner> {
  readonly #parts: MetaTrackerParts<Member>
  /** Records whose large metadata is missing, by hash and then by service and node. Entries may be outdated. */
  readonly #awaitingMeta = new Map<string, Map<string, StoredRecord>>()

  constructor(parts: MetaTrackerParts<Member>) {
    this.#parts = parts
  }

  /** False on a client, which fetches a large `meta` only when a filter needs it. */
  get fetchesEagerly(): boolean {
    return this.#parts.fetchMeta !== undefined
  }

  /** Requests the missing metadata of a record, and remembers that the record waits for it. */
  fetchFor(stored: StoredRecord): void {
    const { metaRef, service, node } = stored.record
    if (metaRef === undefined || this.#parts.fetchMeta === undefined) return
    this.#awaitingMeta.getOrInsertComputed(metaRef.hash, () => new Map()).set(`${service}\0${node}`, stored)
    this.#parts.fetchMeta(metaRef)
  }

  /** Returns the hashes of all large metadata that records refer to, or that instances still show. */
  hashesInUse(): Set<string> {
    const hashes = new Set<string>()
    for (const { records } of this.#parts.members.values()) {
      for (const { record, complete } of records?.all() ?? [])
        for (const ref of [record.metaRef, complete.record?.metaRef]) if (ref !== undefined) hashes.add(ref.hash)
    }
    return hashes
  }

  /** Returns the live nodes whose records refer to this missing large metadata. */
  announcers(hash: string): string[] {
    const nodes = new Set<string>()
    for (const { member } of this.#recordsAwaiting(hash)) if (this.#parts.isShown(member)) nodes.add(member.node)
    return [...nodes]
  }

  /** The number of missing large metadata objects. It may include some that no record refers to any more. */
  get pendingCount(): number {
    return this.#awaitingMeta.size
  }

  /** Called when no live node has this large metadata. A new record that refers to it marks it as missing again. */
  forget(hash: string): void {
    this.#awaitingMeta.delete(hash)
  }

  /**
   * Called when large metadata has arrived. Updates the instances that show older metadata, even if their record has
   * changed again, because metadata that changes constantly is always outdated when it arrives.
   */
  handleArrived(hash: string): void {
    const pending = this.#awaitingMeta.get(hash)?.values() ?? []
    this.#awaitingMeta.delete(hash)
    for (const { record, complete } of pending)
      if (record.rev >= (complete.record?.rev ?? 0)) this.#showMetaOf(record, complete)
  }

  /** Empties the large metadata that instances show while their next metadata is missing. */
  dropPrevious(): void {
    for (const { records } of this.#parts.members.values()) {
      for (const { instance, complete } of records?.all() ?? [])
        if (instance?.metaPending === true && complete.record?.metaRef !== undefined)
          this.#showMetaOf({ ...complete.record, metaRef: undefined, meta: NO_META }, complete)
    }
  }

  #showMetaOf(record: RegistryRecord, complete: StoredRecord['complete']): void {
    const member = this.#parts.members.get(record.node)
    const stored = member?.records?.get(record.service)
    if (member === undefined || stored?.complete !== complete) return // The service was removed, or its node restarted.
    complete.record = record
    stored.instance = undefined
    this.#parts.reindex(member, record.service)
  }

  /** Requests all missing large metadata again. */
  fetchAllMissing(): void {
    for (const hash of this.#awaitingMeta.keys()) {
      const [first] = this.#recordsAwaiting(hash)
      if (first?.stored.record.metaRef === undefined) this.#awaitingMeta.delete(hash)
      else this.#parts.fetchMeta?.(first.stored.record.metaRef)
    }
  }

  /** Returns the current records that are waiting for this metadata. */
  #recordsAwaiting(hash: string): { readonly member: Member; readonly stored: StoredRecord }[] {
    const found: { member: Member; stored: StoredRecord }[] = []
    for (const stored of this.#awaitingMeta.get(hash)?.values() ?? []) {
      const { node, service } = stored.record
      const member = this.#parts.members.get(node)
      if (member?.records?.get(service) === stored) found.push({ member, stored })
    }
    return found
  }
}
