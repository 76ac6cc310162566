/** Messages with shared descriptions decode to the records that were sent, and damaged ones decode to valid records. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { decodeMessage, encodeMessage } from '../../src/registry/records/codec.ts'
import type { RecordSet } from '../../src/registry/records/messages.ts'
import { parseMeta } from '../../src/registry/records/parse.ts'
import { META_LIMITS, type RegistryRecord } from '../../src/registry/records/record.ts'
import { BOOT_1 } from '../support/registry/registry-cluster.ts'
import { replicaRecord } from '../support/registry/replica-records.ts'

/** Values that a careless comparison would confuse. */
const METAS = [{}, { a: null }, { a: 1 }, { a: '1' }, { a: [1] }, { a: { 0: 1 } }, { 7: 'x' }, { toJSON: 1 }, { a: {} }]
const OPTIONS = { idempotent: false, timeout: undefined, itemTimeout: undefined, window: undefined }

/** Each variant changes one field, so that most generated records are equal or nearly equal. */
const VARIANTS: readonly Partial<RegistryRecord>[] = [
  ...METAS.map((meta) => ({ meta: parseMeta(meta, META_LIMITS)!.meta })),
  { version: '' },
  { status: 'paused' },
  { reason: '' },
  { reason: 'null' },
  { methods: ['refund', 'findInvoice'] },
  { announced: undefined },
  { announced: new Map() },
  { announced: new Map([['refund', OPTIONS]]) },
  { announced: new Map([['refund', { ...OPTIONS, window: 4 }]]) },
  { callWeight: 0 },
  { callWeight: 2.5 },
  { metaRef: { hash: 'a'.repeat(32), bytes: 900 } },
  { metaRef: { hash: 'b'.repeat(32), bytes: 900 } },
  { metaRef: { hash: 'b'.repeat(32), bytes: 901 } },
]

const anyFields = fc.record({
  service: fc.constantFrom('billing', 'mail'),
  statusAt: fc.nat(),
  rev: fc.integer({ min: 1, max: 9 }),
  variants: fc.array(fc.constantFrom(...VARIANTS), { maxLength: 2 }),
})

const anySets: fc.Arbitrary<RecordSet[]> = fc
  .array(fc.uniqueArray(anyFields, { selector: ({ service }) => service, maxLength: 2 }), {
    minLength: 2,
    maxLength: 12,
  })
  .map((nodes) =>
    nodes.map((services, index) => {
      const node = `pod-${index}`
      const records = services.map(({ variants, ...own }) => replicaRecord(node, Object.assign({}, own, ...variants)))
      return { node, bootId: BOOT_1, rev: 9, records }
    }),
  )

it('records with shared descriptions round-trip, and take no more bytes than full records', async () => {
  const roundTrips = fc.property(anySets, (sets) => {
    const bytes = encodeMessage({ kind: 'records', sets, isShared: true })
    expect(decodeMessage(bytes)).toEqual({ kind: 'records', sets })
    expect(bytes.length).toBeLessThanOrEqual(encodeMessage({ kind: 'records', sets }).length)
  })
  await fc.assert(roundTrips, { numRuns: 500 })
})

it('a damaged message with references is dropped, or yields records that are also valid as full records', async () => {
  const anyDamage = fc.array(fc.tuple(fc.nat(), fc.oneof(fc.nat(12), fc.nat(255))), { minLength: 1, maxLength: 3 })
  const staysValid = fc.property(anySets, anyDamage, (sets, damage) => {
    const bytes = encodeMessage({ kind: 'records', sets, isShared: true })
    for (const [offset, value] of damage) bytes[offset % bytes.length] = value
    const message = decodeMessage(bytes)
    if (message !== undefined) expect(decodeMessage(encodeMessage(message))).toBeDefined()
  })
  await fc.assert(staysValid, { numRuns: 3_000 })
})
