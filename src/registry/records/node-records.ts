/**
 * The service records of one boot (one run) of one node, complete up to a revision number (`rev`). The records are
 * fully determined by the revision, so messages can be reordered or duplicated without changing the result. A missing
 * revision is reported as a gap.
 */
import type { Change, RecordSet } from './messages.ts'
import { type Instance, RECORD_LIMITS, type RegistryRecord } from './record.ts'

/**
 * The result of applying a message. `touched` lists the services that changed. `gap` means that earlier revisions are
 * missing, and `too-large` that the owner exceeded its limits.
 */
type ApplyResult =
  | { readonly outcome: 'advanced'; readonly touched: readonly string[] }
  | { readonly outcome: 'stale' | 'gap' | 'too-large' }

/** A record and its public `Instance`, which is created on first use. */
export interface StoredRecord {
  readonly record: RegistryRecord
  instance: Instance | undefined
  /** The newest record of this service whose metadata has arrived. Successive records share this object. */
  readonly complete: { record?: RegistryRecord }
}

const STALE: ApplyResult = { outcome: 'stale' }
const GAP: ApplyResult = { outcome: 'gap' }
const TOO_LARGE: ApplyResult = { outcome: 'too-large' }

export class NodeRecords {
  readonly node: string
  readonly bootId: string
  readonly #records = new Map<string, StoredRecord>()
  #rev = 0
  #latestKnownRev = 0
  #weight = 0

  constructor(node: string, bootId: string) {
    this.node = node
    this.bootId = bootId
  }

  /** All changes up to this revision have been applied, and none after it. */
  get rev(): number {
    return this.#rev
  }

  get weight(): number {
    return this.#weight
  }

  /** True if the owner is known to have a later revision. */
  get isBehind(): boolean {
    return this.#latestKnownRev > this.#rev
  }

  get(service: string): StoredRecord | undefined {
    return this.#records.get(service)
  }

  services(): IterableIterator<string> {
    return this.#records.keys()
  }

  all(): IterableIterator<StoredRecord> {
    return this.#records.values()
  }

  /** Records that the owner has reached `rev`. Returns true if that is later than any revision known so far. */
  observeRevision(rev: number): boolean {
    if (rev <= this.#rev || rev <= this.#latestKnownRev) return false
    this.#latestKnownRev = rev
    return true
  }

  /** Applies a delta, which requires that the local revision has reached the delta's base. */
  applyChange(change: Change): ApplyResult {
    if (change.rev <= this.#rev) return STALE
    if (change.base > this.#rev) return GAP
    const updated = change.records.filter((record) => record.rev > this.#rev)
    const removed = change.removed.filter((removal) => removal.rev > this.#rev && this.#records.has(removal.service))
    return this.#commit(
      change.rev,
      updated,
      removed.map((removal) => removal.service),
    )
  }

  /** Replaces all records with a full set, unless the set is not newer. */
  applySet(set: Pick<RecordSet, 'rev' | 'records'>): ApplyResult {
    if (set.rev <= this.#rev) return STALE
    const kept = new Set(set.records.map((record) => record.service))
    const updated = set.records.filter((record) => record.rev !== this.#records.get(record.service)?.record.rev)
    const removed = [...this.#records.keys()].filter((service) => !kept.has(service))
    return this.#commit(set.rev, updated, removed)
  }

  toSet(): RecordSet {
    const records = Array.from(this.#records.values(), (stored) => stored.record)
    return { node: this.node, bootId: this.bootId, rev: this.#rev, records }
  }

  #commit(rev: number, updated: readonly RegistryRecord[], removed: readonly string[]): ApplyResult {
    let weight = this.#weight
    let count = this.#records.size - removed.length
    for (const service of removed) weight -= this.#weightOf(service)
    for (const record of updated) {
      weight += record.weight - this.#weightOf(record.service)
      if (!this.#records.has(record.service)) count++
    }
    if (weight > RECORD_LIMITS.nodeWeightMax || count > RECORD_LIMITS.servicesPerNodeMax) return TOO_LARGE
    for (const service of removed) this.#records.delete(service)
    for (const record of updated) {
      const complete = this.#records.get(record.service)?.complete ?? {}
      this.#records.set(record.service, { record, instance: undefined, complete })
    }
    this.#weight = weight
    this.#rev = rev
    return { outcome: 'advanced', touched: [...removed, ...updated.map((record) => record.service)] }
  }

  #weightOf(service: string): number {
    return this.#records.get(service)?.record.weight ?? 0
  }
}
