/** Builds the records of replicas, which differ only in their owner unless a test overrides a field. */
import { weighRecord } from '../../../src/registry/records/declaration.ts'
import type { RecordSet } from '../../../src/registry/records/messages.ts'
import type { RegistryRecord } from '../../../src/registry/records/record.ts'
import { BOOT_1 } from './registry-cluster.ts'

export function replicaRecord(node: string, fields: Partial<RegistryRecord> = {}): RegistryRecord {
  return weighRecord({
    node,
    bootId: BOOT_1,
    service: 'billing',
    version: '1.0.0',
    status: 'running',
    statusAt: 1_000,
    reason: undefined,
    methods: ['findInvoice', 'refund'],
    announced: new Map([
      ['findInvoice', { idempotent: true, timeout: 500, itemTimeout: undefined, window: undefined }],
    ]),
    meta: { region: 'north' },
    rev: 1,
    ...fields,
  })
}

export function replicaSet(node: string, fields: Partial<RegistryRecord> = {}): RecordSet {
  return { node, bootId: BOOT_1, rev: 9, records: [replicaRecord(node, fields)] }
}
