/** How references to shared descriptions are encoded, validated and negotiated. */
import { decode, encode } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { concatBytes, EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { decodeMessage, encodeMessage } from '../../../../src/registry/records/codec.ts'
import type { RecordSet } from '../../../../src/registry/records/messages.ts'
import { REFERENCED_WEIGHT_MAX } from '../../../../src/registry/records/shared-descriptions.ts'
import { BOOT_1, newCluster, newRegistry } from '../../../support/registry/registry-cluster.ts'
import { replicaSet } from '../../../support/registry/replica-records.ts'

function encodeShared(sets: readonly RecordSet[]): Uint8Array {
  return encodeMessage({ kind: 'records', sets, isShared: true })
}

function rawSets(sets: readonly RecordSet[]): unknown[] {
  return (decode(encodeShared(sets).subarray(4)) as unknown[][])[0]!
}

function rawMessage(sets: readonly unknown[]): Uint8Array {
  return concatBytes([Uint8Array.of(0x53, 0x48, 1, 5), encode([sets])])
}

/** Returns a message with the full record of node `a`, followed by these records of node `b`. */
function afterFullRecord(records: unknown[], ...announced: unknown[]): Uint8Array {
  return rawMessage([...rawSets([replicaSet('a')]), ['b', BOOT_1, 9, records, ...announced]])
}

function countDescriptions(bytes: Uint8Array | undefined): number {
  return new TextDecoder().decode(bytes).split('findInvoice').length - 1
}

describe('a reference', () => {
  it('holds the index, status time and revision, and each different meta once', () => {
    const south = { meta: { region: 'south' } }
    const sets = [
      replicaSet('a'),
      replicaSet('b', { statusAt: 7, rev: 3 }),
      replicaSet('c', south),
      replicaSet('d', south),
    ]
    expect(rawSets(sets).slice(1)).toEqual([
      ['b', BOOT_1, 9, [[0, 7, 3]]],
      ['c', BOOT_1, 9, [[0, 1_000, 1, { region: 'south' }]]],
      ['d', BOOT_1, 9, [[2, 1_000, 1]]],
    ])
  })

  it('keeps the announced methods of the earlier record, even if its set lists others', () => {
    const mail = ['mail', '', 1, 0, null, [], {}, 1]
    const message = decodeMessage(afterFullRecord([[0, 1_000, 1], mail], [['billing', [1, true, 0, 0, 0]]]))
    expect(message?.kind === 'records' && message.sets[1]?.records[0]).toEqual(replicaSet('b').records[0])
  })

  it.each<[string, unknown[]]>([
    ['a negative index', [[-1, 0, 1]]],
    ['a fractional index', [[0.5, 0, 1]]],
    ['its own index', [[1, 0, 1]]],
    ['no status time', [[0, null, 1]]],
    ['an infinite status time', [[0, Number.POSITIVE_INFINITY, 1]]],
    ['a revision above that of its set', [[0, 0, 10]]],
    ['a meta that is not an object', [[0, 0, 1, []]]],
    ['a negative weight', [[0, 0, 1, { 'shoal.weight': -1 }]]],
    ['a meta that makes the record too large', [[0, 0, 1, { text: 'x'.repeat(65_500) }]]],
    ['a service that its set already has', Array(2).fill([0, 0, 1])],
  ])('with %s is counted as malformed', (_, records) => {
    const registry = newRegistry('me')
    registry.handleMessage(afterFullRecord([[0, 0, 1]]))
    expect(registry.inspect().drops.malformed).toBe(0)
    registry.handleMessage(afterFullRecord(records))
    expect(registry.inspect().drops.malformed).toBe(1)
  })
})

describe('the limit for the references of a message', () => {
  const large = { meta: { text: 'x'.repeat(60_000) } }
  const referencesMax = Math.floor(REFERENCED_WEIGHT_MAX / replicaSet('a', large).records[0]!.weight)

  it('drops a small message that stands for too many large records', () => {
    const withReferences = (length: number): Uint8Array =>
      rawMessage([
        ...rawSets([replicaSet('a', large)]),
        ...Array.from({ length }, (_, index) => [`pod-${index}`, BOOT_1, 9, [[0, 0, 1]]]),
      ])
    expect(decodeMessage(withReferences(referencesMax))?.kind).toBe('records')
    expect(decodeMessage(withReferences(referencesMax + 1))?.kind).toBeUndefined()
  })

  it('makes the sender write further records in full', () => {
    const bytes = encodeShared(
      Array.from({ length: referencesMax + 3 }, (_, index) => replicaSet(`pod-${index}`, large)),
    )
    expect(countDescriptions(bytes)).toBe(3)
    expect(decodeMessage(bytes)?.kind).toBe('records')
  })
})

it('a registry sends references only to a peer that has shown that it can read them', () => {
  const registry = newCluster('me', 'a', 'b', 'c')[0]!
  registry.handleMessage(encodeShared(['a', 'b', 'c'].map((node) => replicaSet(node))))
  expect(countDescriptions(registry.localState(EMPTY_BYTES))).toBe(3)
  expect(countDescriptions(registry.sharedState(EMPTY_BYTES))).toBe(1)
  const peer = newRegistry('peer')
  expect(countDescriptions(registry.mergeState(peer.localState(EMPTY_BYTES)))).toBe(3)
  expect(countDescriptions(registry.mergeState(peer.sharedState(EMPTY_BYTES)))).toBe(1)
})
