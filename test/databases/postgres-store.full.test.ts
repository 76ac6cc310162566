/** `postgresStore` and its schema on a real server. `test/interop` tests the adoption of an earlier table. */
import { randomBytes } from 'node:crypto'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { checkStore, keyedState, postgresStore } from '../../src/keyed/index.ts'
import { append, type List, Lists } from '../support/add-ons/keyed-scene.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { expectAlarmsAndDeletion, startNode } from './store-scenario.ts'

const INSUFFICIENT_PRIVILEGE = '42501'
const UNDEFINED_COLUMN = '42703'
const SERIALIZATION_FAILURE = '40001'
const LOCK_NOT_AVAILABLE = '55P03'
const WAITING = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
const INDEXES = "SELECT FROM pg_indexes WHERE tablename = 'lots' AND indexdef LIKE '%(shoal_due, id)%'"

const rowOf = (version: number) => ({ json: `${version}`, version, shape: 0, dueAt: null, alarms: null })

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

it('the schema ends with a semicolon, so that a migration can continue after it', async () => {
  const { pool, store } = await setUp()
  await pool.query(`${store.schema}\n${postgresStore(pool, 'bids').schema}\nSELECT FROM lots, bids`)
})

it.each(['repeatable\\ read', 'serializable'])(
  'a save that meets another writer reports a conflict, and not an error (%s)',
  async (level) => {
    const { url, pool: otherPool } = await setUp(1)
    const other = await otherPool.connect()
    onTestFinished(() => other.release())
    const otherStore = postgresStore(other, 'lots')
    const pool = openPool(url, { options: `-c default_transaction_isolation=${level}` })
    await other.query(otherStore.schema)
    for (const previous of [undefined, rowOf(1)]) {
      const next = rowOf((previous?.version ?? 0) + 1)
      await other.query('BEGIN')
      await otherStore.save('lamp', next, previous)
      const saved = postgresStore(pool, 'lots').save('lamp', next, previous)
      await expect.poll(async () => (await pool.query(WAITING)).rowCount, { timeout: 60_000 }).toBe(1)
      await other.query('COMMIT')
      expect(await saved).toBe(0)
    }
  },
)

it("a save inside a user's transaction reports the serialization failure, so that the user can retry", async () => {
  const { url, pool, store } = await setUp(1)
  await pool.query(store.schema)
  await store.save('lamp', rowOf(1), undefined)
  await pool.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM lots')
  await openPool(url).query('UPDATE lots SET version = 2')
  // A pool would close its connection after the error.
  const client = await pool.connect()
  onTestFinished(() => client.release())
  await expect(postgresStore(client, 'lots').save('lamp', rowOf(2), rowOf(1))).rejects.toMatchObject({
    code: SERIALIZATION_FAILURE,
  })
})

it('the purge removes the oldest deleted rows first, and at most 1,000 at once', async () => {
  const { pool, store } = await setUp()
  await pool.query(`${store.schema}
    INSERT INTO lots (id, version, shoal_due) SELECT n, 1, n FROM generate_series(1001, 1, -1) n; ANALYZE lots`)
  expect(await store.purge(2_000)).toBe(1_000)
  expect((await pool.query('SELECT id FROM lots')).rows).toEqual([{ id: '1001' }])
})

it("a table lock does not use up connections if the role's lock_timeout is below the pool's query_timeout", async () => {
  const { url, pool: owner, store: ownerStore } = await setUp(1)
  const role = `shoal_test_${randomBytes(8).toString('hex')}`
  const password = randomBytes(16).toString('hex')
  await owner.query(`${ownerStore.schema} CREATE ROLE ${role} LOGIN PASSWORD '${password}' ROLE CURRENT_USER;
    GRANT SELECT ON lots TO ${role}; ALTER ROLE ${role} SET lock_timeout = '3s'`)
  onTestFinished(async () => void (await owner.query(`ROLLBACK; DROP OWNED BY ${role}; DROP ROLE ${role}`)))
  const roleUrl = Object.assign(new URL(url), { username: role, password }).href
  const store = postgresStore(openPool(roleUrl, { max: 2, query_timeout: 30_000 }), 'lots')
  await owner.query('BEGIN; LOCK lots')
  const results = await Promise.allSettled([store.load('lamp'), store.load('vase')])
  expect(results).toMatchObject(Array(2).fill({ reason: { code: LOCK_NOT_AVAILABLE } }))
  expect((await openPool(url).query(WAITING)).rowCount).toBe(0)
  await owner.query('COMMIT')
  expect(await store.load('lamp')).toBeUndefined()
})
