/**
 * Follows each field of a service record through the code that lists fields by hand. The compiler asks for a sample of
 * every new field, and the name of a failing test says which function lacks the field.
 */
import { decode } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { decodeMessage, encodeMessage } from '../../../../src/registry/records/codec.ts'
import { contentHash } from '../../../../src/registry/records/content-hash.ts'
import { checkDeclaration, type ServiceDeclaration } from '../../../../src/registry/records/declaration.ts'
import type { RegistryMessage } from '../../../../src/registry/records/messages.ts'
import type { RegistryRecord } from '../../../../src/registry/records/record.ts'
import { member, newRegistry } from '../../../support/registry/registry-cluster.ts'
import { replicaRecord, replicaSet } from '../../../support/registry/replica-records.ts'

/** The owner is sent once for all of its records, and each node computes the size (`weight`) itself. */
type Field = Exclude<keyof RegistryRecord, 'node' | 'bootId' | 'weight'>

interface Sample<Value> {
  /** A value that differs from that of `replicaRecord`, and is longer if its length can vary. */
  readonly value: Value
  /** The name in `ServiceDeclaration`, if it differs. */
  readonly declaredAs?: keyof ServiceDeclaration
  /** The places that leave the field out on purpose. */
  readonly notIn?: readonly ('declaration' | 'size' | 'hash' | 'instance')[]
}

const METHOD = { idempotent: false, timeout: 1, itemTimeout: 2, window: 3 }

const SAMPLES: { readonly [Name in Field]: Sample<NonNullable<RegistryRecord[Name]>> } = {
  service: { value: 'accounting' },
  version: { value: '10.0.0' },
  status: { value: 'paused', notIn: ['size'] },
  statusAt: { value: 2_000, notIn: ['declaration', 'size', 'hash'] },
  reason: { value: 'maintenance' },
  methods: { value: ['findInvoice', 'refund', 'remind'] },
  announced: { value: new Map(Object.entries({ findInvoice: METHOD, refund: METHOD })), notIn: ['hash', 'instance'] },
  meta: { value: { region: 'south-west' } },
  metaRef: { value: { hash: 'a'.repeat(32), bytes: 5_000 }, notIn: ['declaration'] },
  callWeight: { value: 0.5, declaredAs: 'weight' },
  rev: { value: 2, notIn: ['declaration', 'size', 'hash', 'instance'] },
}

function changeOf(record: RegistryRecord): RegistryMessage {
  return { kind: 'change', node: record.node, bootId: record.bootId, base: 0, rev: 9, records: [record], removed: [] }
}

/** Returns the instance that another node lists for the record, without its hash. */
function instanceOf(record: RegistryRecord): object {
  const registry = newRegistry('receiver')
  registry.handleMember(member(record.node))
  registry.handleMessage(encodeMessage(changeOf(record)))
  const instances = registry.instancesOf(record.node)
  expect(instances).toHaveLength(1)
  return { ...instances[0], hash: undefined }
}

describe.each(Object.entries(SAMPLES))('the record field %s', (name, { value, declaredAs = name, notIn = [] }) => {
  const fields = { [name]: value }
  const base = replicaRecord('a')
  const changed = replicaRecord('a', fields)

  it('is encoded by recordFields in codec.ts, and parsed by parseRecord in parse.ts', () => {
    expect(changed).not.toEqual(base)
    expect(decodeMessage(encodeMessage(changeOf(changed)))).toEqual(changeOf(changed))
  })

  it('is kept apart between replicas by keysOf in shared-descriptions.ts and parseReference in parse.ts', () => {
    const sets = [replicaSet('a'), replicaSet('b', fields), replicaSet('c'), replicaSet('d', fields)]
    for (const ordered of [sets, sets.toReversed()]) {
      const message = { kind: 'records', sets: ordered } as const
      expect(decodeMessage(encodeMessage({ ...message, isShared: true }))).toEqual(message)
    }
  })

  it('is not appended to the array of a record, whose ninth element is metaRef', () => {
    const [, , , , records] = decode(encodeMessage(changeOf(changed)).subarray(4)) as unknown[][][]
    const { metaRef } = changed
    expect(records?.[0]?.slice(8)).toEqual(metaRef === undefined ? [] : [[metaRef.hash, metaRef.bytes]])
  })

  if (!notIn.includes('declaration'))
    it('is taken from the provider by checkDeclaration in declaration.ts', () => {
      expect(checkDeclaration({ service: 'billing', [declaredAs]: value })).toHaveProperty(name, value)
    })

  if (!notIn.includes('size'))
    it('is counted by recordWeight in record.ts', () => {
      expect(changed.weight).toBeGreaterThan(base.weight)
    })

  if (!notIn.includes('hash'))
    it('is hashed by contentHash in content-hash.ts', () => {
      expect(contentHash(changed)).not.toBe(contentHash(base))
    })

  if (!notIn.includes('instance'))
    it('is shown to users by makeInstance in cluster-view.ts', () => {
      expect(instanceOf(changed)).not.toEqual(instanceOf(base))
    })
})
