/** Runs the SQL of the guide and the reference of "State by key" on PGlite, an embedded PostgreSQL. */
import { PGlite } from '@electric-sql/pglite'
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { defineService } from '../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore, postgresStore } from '../../src/keyed/index.ts'
import type { AttemptStore, SavedRow } from '../../src/keyed/stores/store.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { recipeText } from '../support/docs/recipe.ts'

const REFERENCE = '../reference/keyed-state'

let database: PGlite
let store: ReturnType<typeof postgresStore>

beforeAll(async () => {
  database = await PGlite.create()
  store = postgresStore(database, 'lots', { trackAttempts: true })
}, 120_000)
beforeEach(async () => {
  await database.exec(`RESET ROLE; DROP TABLE IF EXISTS lots, lots_shoal_tries; ${store.schema}`)
})
afterAll(() => database.close())

async function rowsOf(start: string, values: unknown[] = []): Promise<unknown[]> {
  return (await database.query(recipeText(REFERENCE, start), values)).rows
}

async function save(key: string, state: object | null, dueAt: number | null = null): Promise<void> {
  const alarms = state === null || dueAt === null ? null : JSON.stringify({ mail: dueAt })
  await store.save(key, { json: state && JSON.stringify(state), version: 1, shape: 0, dueAt, alarms }, undefined)
}

/** Records an attempt as a node does, and returns the records that delay it. */
async function beginAttempt(key: string, waitedFor: number): Promise<readonly unknown[]> {
  return (store as unknown as AttemptStore).recordAttempts([{ key, name: 'mail', waitedFor }], [], Date.now())
}

it('the query for overdue alarms lists the oldest first, without future alarms and deleted keys', async () => {
  const hoursAgo = (hours: number): number => Date.now() - hours * 3_600_000
  await save('late', {}, hoursAgo(1))
  await save('very-late', {}, hoursAgo(2))
  await save('future', {}, hoursAgo(-1))
  await save('without-alarm', {})
  await save('deleted', null, hoursAgo(3))
  expect(await rowsOf('SELECT id, shoal_alarms')).toMatchObject([{ id: 'very-late' }, { id: 'late' }])
})

it('one query finds the crashing key, and one statement ends only its delay', async () => {
  await beginAttempt('vase', 0)
  for (const waitedFor of [0, 1, 2]) await beginAttempt('lamp', waitedFor)
  expect(await rowsOf('SELECT id, alarm, count')).toEqual([
    { id: 'lamp', alarm: 'mail', count: 3 },
    { id: 'vase', alarm: 'mail', count: 1 },
  ])
  expect(await beginAttempt('lamp', 0)).toHaveLength(1)
  await rowsOf('DELETE FROM lots_shoal_tries')
  expect(await beginAttempt('lamp', 0)).toEqual([])
  expect(await beginAttempt('vase', 0)).toHaveLength(1)
})

it('the listed rights let another role record attempts', async () => {
  await database.exec('CREATE ROLE shop; SET ROLE shop')
  await expect(beginAttempt('lamp', 0)).rejects.toThrow()
  await database.exec(`RESET ROLE; ${recipeText(REFERENCE, 'GRANT SELECT')} SET ROLE shop`)
  expect(await beginAttempt('lamp', 0)).toEqual([])
})

it('the statement for old IDs removes receipts from before its date, and the condition for states skips the others', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const rows = memoryStore()
  const node = await net.node()
  const Wallets = defineService('wallets', { version: '1.0.0' }, {})
  const saved = new Map<string, SavedRow>()
  const save: KeyedStore['save'] = async (key, next, previous) => {
    const count = await rows.save(key, next, previous)
    if (count) saved.set(key, next)
    return count
  }
  const wallets = keyedState<number>(node, Wallets, { store: { ...rows, save } })
  await net.run(node.provide(Wallets, {}))
  for (const batch of ['old', 'new']) {
    for (let index = 0; index < 32; index++)
      await net.run(
        wallets.updateOnce('ada', { id: `${batch}-${index}`, input: 1 }, (sum = 0) => ({
          state: sum + 1,
          result: sum,
        })),
      )
    await net.advance(5_000)
    net.skipWallTime(10 * 86_400_000)
  }
  for (const [key, row] of saved) await store.save(key, row, undefined)
  const date = new Date(node.clock.wallTime() - 15 * 86_400_000).toISOString().slice(0, 10)
  const statement = recipeText(REFERENCE, 'DELETE FROM wallets').replace('wallets', 'lots').replace('2020-01-01', date)
  expect((await database.query(statement)).affectedRows).toBe(32)
  const [states = ''] = recipeText(REFERENCE, 'WHERE state IS NOT NULL AND shoal_shape').split('`')
  expect((await database.query(`SELECT id FROM lots ${states}`)).rows).toEqual([{ id: 'ada' }])
})

it.each(['text', 'uuid', 'bigint'])('the query of the start hook works if the type of id is %s', async (type) => {
  const [query = ''] = recipeText(REFERENCE, 'SELECT 1 FROM lots').split('`')
  await database.exec('DROP TABLE lots')
  await expect(database.query(query)).rejects.toThrow('does not exist')
  await database.exec(`CREATE TABLE lots (id ${type} PRIMARY KEY, state json, version bigint); ${store.schema}`)
  expect((await database.query(query)).rows).toEqual([])
})
