/** `postgresStore` and its schema on a real server. `test/interop` tests the adoption of an earlier table. */
import { randomBytes } from 'node:crypto'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { checkStore, keyedState, postgresStore } from '../../src/keyed/index.js'
import { append, type List, Lists } from '../support/add-ons/keyed-scene.js'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.js'
import { openPool } from '../support/docs/postgres-pool.js'
import { expectAlarmsAndDeletion, startNode } from './store-scenario.js'

const INSUFFICIENT_PRIVILEGE = '42501'
const UNDEFINED_COLUMN = '42703'
const INDEXES = "SELECT FROM pg_indexes WHERE tablename = 'lots' AND indexdef LIKE '%(shoal_due, id)%'"

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

async function setUp(connections = 10) {
  const url = await freshDatabase()
  const pool = openPool(url, { max: connections, idleTimeoutMillis: 0 })
  return { url, pool, store: postgresStore(pool, 'lots') }
}

it('postgresStore passes checkStore after several connections have run its schema at once', async () => {
  const { pool, store } = await setUp()
  await Promise.all(Array.from({ length: 8 }, () => pool.query(store.schema)))
  expect((await pool.query(INDEXES)).rowCount).toBe(1)
  await checkStore(store)
})

it('the schema takes no lock on a complete table', async () => {
  const { pool, store } = await setUp(1)
  await pool.query(store.schema)
  await pool.query(`BEGIN; ${store.schema}`)
  const { rows } = await pool.query(`SELECT mode FROM pg_locks
    WHERE pid = pg_backend_pid() AND (relation = 'lots'::regclass OR locktype = 'advisory')`)
  expect(rows).toEqual([])
})

it('the schema restores the lock timeout of its transaction', async () => {
  const { pool, store } = await setUp(1)
  await pool.query(`BEGIN; SET LOCAL lock_timeout = '9s'; ${store.schema}`)
  expect((await pool.query('SHOW lock_timeout')).rows).toEqual([{ lock_timeout: '9s' }])
})

it('the schema creates its index after an earlier table was renamed', async () => {
  const { pool, store } = await setUp()
  await pool.query(`${store.schema}; ALTER TABLE lots RENAME TO archive; ${store.schema}`)
  expect((await pool.query(INDEXES)).rowCount).toBe(1)
})

it('the schema does not hide a table that comes later in the search path', async () => {
  const { pool, store } = await setUp(1)
  await pool.query("CREATE TABLE lots AS SELECT 'lamp' AS id, '5'::json AS state, 1 AS version")
  await pool.query(`CREATE SCHEMA shop; SET search_path = shop, public; ${store.schema}`)
  expect(await store.load('lamp')).toEqual({ json: '5', version: 1, shape: 0 })
})

it('a user who may not create tables can repeat the schema, run alarms, delete and purge', async () => {
  const { url, pool: owner } = await setUp()
  const role = `shoal_test_${randomBytes(8).toString('hex')}`
  await owner.query(`CREATE ROLE ${role} ROLE CURRENT_USER; CREATE SCHEMA shop; GRANT USAGE ON SCHEMA shop TO ${role}`)
  onTestFinished(async () => void (await owner.query(`DROP OWNED BY ${role}; DROP ROLE ${role}`)))
  const pool = openPool(url, { options: `-c role=${role}` })
  const store = postgresStore(pool, 'shop.order') // The name is a reserved word.
  await expect(pool.query(store.schema)).rejects.toMatchObject({ code: INSUFFICIENT_PRIVILEGE })
  await owner.query(`${store.schema}; GRANT SELECT, INSERT, UPDATE, DELETE ON shop."order" TO ${role}`)
  await pool.query(store.schema)
  await expectAlarmsAndDeletion(store)
})

it('an update fails with the remedy while the table is missing, and succeeds once it exists', async () => {
  const { pool, store } = await setUp()
  const lists = keyedState<List>(await startNode(), Lists, { store, timeout: 60_000 })
  await expect(lists.update('k', append('a'))).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    cause: { message: expect.stringMatching(/"lots" is not set up.*check its name.*'schema'/) },
  })
  await pool.query(store.schema)
  expect(await lists.update('k', append('b'))).toEqual(['b'])
})

it('postgresStore refuses an invalid name, and the name of an unrelated table', async () => {
  const { pool, store } = await setUp()
  for (const name of ['', 'Lots', 'my-lots', 'a.b.c', 'lots"', 'x'.repeat(51)])
    expect(() => postgresStore(pool, name)).toThrow("such as 'lots'")
  await pool.query('CREATE TABLE lots (id text PRIMARY KEY, city text, state text NOT NULL)')
  await expect(pool.query(store.schema)).rejects.toMatchObject({ code: UNDEFINED_COLUMN })
  await expect(store.load('k')).rejects.toThrow('check its name')
})
