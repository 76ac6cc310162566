/** `sqliteStore` in the scenario of all stores, and with a lock that outlasts its limit. */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, it } from 'vitest'
import { sqliteStore } from '../../src/keyed/index.ts'
import { heldOpen } from '../support/add-ons/store-backends.ts'
import { temporaryFolder } from '../support/temporary-file.ts'
import { expectAlarmsAndDeletion } from './store-scenario.ts'

it('sqliteStore runs alarms, deletes and purges', async () => {
  await expectAlarmsAndDeletion(heldOpen(sqliteStore(join(temporaryFolder(), 'state.db'), 'lots')))
})

it('a save fails with the remedy if the file stays locked, and is not stored later', async () => {
  const path = join(temporaryFolder(), 'state.db')
  const store = heldOpen(sqliteStore(path, 'lots'))
  const row = { json: '1', version: 1, shape: 0, dueAt: null, alarms: null }
  await store.load('lamp')
  using other = new DatabaseSync(path)
  other.exec('BEGIN IMMEDIATE')
  await expect(store.save('lamp', row, undefined)).rejects.toThrow('look for a frozen process or an open transaction')
  other.exec('COMMIT')
  expect(await store.save('vase', row, undefined)).toBe(1)
  expect(await store.load('lamp')).toBeUndefined()
})
