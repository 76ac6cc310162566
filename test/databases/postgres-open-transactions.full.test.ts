/** `postgresStore` on a connection of `pg` that other code has left inside a transaction. */
import pg from 'pg'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { keyedState, postgresStore } from '../../src/keyed/index.ts'
import { append, type List, Lists } from '../support/add-ons/keyed-scene.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { startNode } from './store-scenario.ts'

const REFUSAL = /inside an open transaction.*give the store a pg\.Pool of its own/
const ROW = { json: '1', version: 1, shape: 0, dueAt: null, alarms: null }

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

async function setUp(connections: number) {
  const url = await freshDatabase()
  const pool = openPool(url, { max: connections, idleTimeoutMillis: 0 })
  const store = postgresStore(pool, 'lots')
  await pool.query(store.schema)
  return { url, pool, store }
}

it('an update is not acknowledged inside a transaction, and later updates succeed after the rollback', async () => {
  const { pool, store } = await setUp(1)
  const node = await startNode()
  node.on('fault', () => {})
  const lists = keyedState<List>(node, Lists, { store, timeout: 60_000 })
  await lists.update('k', append('before'))
  await pool.query('BEGIN')
  await expect(lists.update('k', append('inside'))).rejects.toThrow(REFUSAL)
  await pool.query('ROLLBACK')
  expect(await lists.update('k', append('after'))).toEqual(['before', 'after'])
})

it('of simultaneous saves, exactly those on the connection with the transaction fail', async () => {
  const { url, pool, store } = await setUp(3)
  const clients = await Promise.all([1, 2, 3].map(() => pool.connect()))
  await clients[1]!.query('BEGIN')
  for (const client of clients) client.release()
  const keys = Array.from({ length: 200 }, (_, index) => `${index}`)
  const results = await Promise.allSettled(keys.map((key) => store.save(key, ROW, undefined)))
  const acknowledged = keys.filter((_, index) => results[index]?.status === 'fulfilled')
  const { rows } = await openPool(url).query('SELECT id FROM lots ORDER BY id::int')
  expect(rows.map(({ id }) => id)).toEqual(acknowledged)
  expect(rows.length).toBeGreaterThan(0)
  expect(rows.length).toBeLessThan(keys.length)
})

it('a store on a pg.Client fails inside a transaction, unless it has the wrapper that the error suggests', async () => {
  const { url } = await setUp(1)
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  onTestFinished(() => client.end())
  const store = postgresStore(client, 'lots')
  expect(await store.save('outside', ROW, undefined)).toBe(1)
  await client.query('BEGIN')
  await expect(store.save('inside', ROW, undefined)).rejects.toThrow(REFUSAL)
  const wrapped = postgresStore({ query: (text, values) => client.query(text, values) }, 'lots')
  expect(await wrapped.save('wrapped', ROW, undefined)).toBe(1)
})

it('a store on a client that the program has taken from a pool saves in the transaction of that program', async () => {
  const { pool, store } = await setUp(2)
  const client = await pool.connect()
  onTestFinished(() => client.release())
  await client.query('BEGIN')
  expect(await postgresStore(client, 'lots').save('lamp', ROW, undefined)).toBe(1)
  expect(await store.load('lamp')).toBeUndefined()
  await client.query('COMMIT')
  expect(await store.load('lamp')).toMatchObject({ version: 1 })
})

it('many stores on one pool add one listener to that pool', async () => {
  const { pool } = await setUp(1)
  for (let count = 0; count < 12; count++) await postgresStore(pool, 'lots').load('lamp')
  expect(pool.listenerCount('release')).toBe(1)
})
