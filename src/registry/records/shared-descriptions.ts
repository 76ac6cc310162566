/**
 * Finds the records of a message that repeat the description of an earlier record, as the replicas of a service do.
 * Such a record is sent as a reference. The description is everything except the owner, `statusAt`, `rev`, `meta` and
 * the weight for load balancing. `parse.ts` resolves the references.
 */
import { announcedFields } from './announced-methods.ts'
import { metaWithWeight } from './call-weight.ts'
import type { RegistryRecord } from './record.ts'

/**
 * The maximum total weight of the records that the references of one message stand for. It bounds the work that a small
 * message can cause, and equals the default byte budget of a push/pull.
 */
export const REFERENCED_WEIGHT_MAX: number = 8 * 1024 * 1024

interface Keys {
  readonly description: string
  readonly meta: string
}

interface Description {
  /** The index of the first record with this description. */
  readonly index: number
  readonly indexByMeta: Map<string, number>
}

/** A node sends the same records to every node that joins through it. */
const keysByRecord = new WeakMap<RegistryRecord, Keys>()

/** Encodes the references of one message. */
export class ReferenceEncoder {
  readonly #descriptions = new Map<string, Description>()
  #count = 0
  #referencedWeight = 0

  /**
   * Must be called for every record, in the order of the message. Returns `[index, statusAt, rev]`, followed by `meta`
   * if that differs from the earlier record's. Returns `undefined` if the record must be sent in full.
   */
  encode(record: RegistryRecord): unknown[] | undefined {
    const index = this.#count++
    const keys = keysByRecord.getOrInsertComputed(record, keysOf)
    const earlier = this.#descriptions.get(keys.description)
    if (earlier === undefined) {
      this.#descriptions.set(keys.description, { index, indexByMeta: new Map([[keys.meta, index]]) })
      return undefined
    }
    this.#referencedWeight += record.weight
    if (this.#referencedWeight > REFERENCED_WEIGHT_MAX) return undefined
    const withSameMeta = earlier.indexByMeta.get(keys.meta)
    if (withSameMeta !== undefined) return [withSameMeta, record.statusAt, record.rev]
    earlier.indexByMeta.set(keys.meta, index)
    return [earlier.index, record.statusAt, record.rev, metaWithWeight(record)]
  }
}

/** Different values have different JSON here, because `copyPlainData` admits nothing that JSON would drop or convert. */
function keysOf(record: RegistryRecord): Keys {
  const { service, version, status, reason, methods, metaRef } = record
  // A contract without options differs from no contract.
  const announced = record.announced === undefined ? null : announcedFields(record)
  return {
    description: JSON.stringify([service, version, status, reason, methods, metaRef?.hash, metaRef?.bytes, announced]),
    meta: JSON.stringify(metaWithWeight(record)),
  }
}
