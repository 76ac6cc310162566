import { expect, test } from 'vitest'
import { NodeRecords } from '../../../../src/registry/records/node-records.ts'
import { RECORD_LIMITS } from '../../../../src/registry/records/record.ts'
import { BOOT_1 } from '../../../support/registry/registry-cluster.ts'
import { replicaRecord } from '../../../support/registry/replica-records.ts'

test('the removal of an unknown service changes nothing, and makes no room for another service', () => {
  const held = new NodeRecords('a', BOOT_1)
  const removed = [{ service: 'unknown', rev: 1 }]
  const rev = RECORD_LIMITS.servicesPerNodeMax + 2
  const records = Array.from({ length: rev - 1 }, (_, n) => replicaRecord('a', { service: `s${n}`, rev: n + 2 }))
  expect(held.applyChange({ base: 0, rev, records, removed })).toEqual({ outcome: 'too-large' })
  expect(held.applyChange({ base: 0, rev: 1, records: [], removed })).toEqual({ outcome: 'advanced', touched: [] })
})
