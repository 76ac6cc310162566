/** The attempts that `postgresStore` tracks, on a real server: their table, and their two statements. */
import { randomBytes } from 'node:crypto'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { postgresStore } from '../../src/keyed/index.ts'
import type { AttemptStore } from '../../src/keyed/stores/store.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'

const TABLES = "SELECT schemaname || '.' || relname AS name FROM pg_stat_user_tables ORDER BY 1"
const RECORDS = 'SELECT id, alarm, count, started_at::integer FROM lots_shoal_tries ORDER BY 1, 2'
const WAITING = 'SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = $1'
const UNTRACKED = { trackAttempts: false }

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

function trackingStore(database: Parameters<typeof postgresStore>[0], table = 'lots') {
  // The methods must survive a spread, and must work without `this`.
  return { ...postgresStore(database, table, { trackAttempts: true }) } as ReturnType<typeof postgresStore> &
    AttemptStore
}

async function setUp(max = 10, options = '') {
  const url = await freshDatabase()
  const pool = openPool(url, { max, idleTimeoutMillis: 0, options })
  const tables = async () => (await pool.query(TABLES)).rows.map(({ name }) => name)
  return { url, pool, tables, ...trackingStore(pool) }
}

const attempt = (key: string, waitedFor = 0, name = 'close') => ({ key, name, waitedFor })

it('recordAttempts counts attempts, returns the records that were not waited for, and removes ended ones', async () => {
  const { pool, schema, recordAttempts, purgeAttempts } = await setUp()
  await pool.query(schema)
  expect(await recordAttempts([attempt('a'), attempt('b'), attempt('a', 0, 'mail')], [], 10)).toEqual([])
  expect(await recordAttempts([attempt('a'), attempt('b', 1), attempt('c', 5)], [], 20)).toEqual([
    { key: 'a', name: 'close', count: 1, startedAt: 10 },
  ])
  expect(await recordAttempts([attempt('c', 5)], [attempt('a'), attempt('unknown')], 30.5)).toEqual([])
  expect((await pool.query(RECORDS)).rows).toEqual([
    { id: 'a', alarm: 'mail', count: 1, started_at: 10 },
    { id: 'b', alarm: 'close', count: 2, started_at: 20 },
    { id: 'c', alarm: 'close', count: 2, started_at: 30 },
  ])
  await purgeAttempts(20)
  expect((await pool.query(RECORDS)).rows.map(({ id }) => id)).toEqual(['b', 'c'])
})

it('recordAttempts keeps odd keys and names exactly', async () => {
  const { pool, schema, recordAttempts } = await setUp()
  await pool.query(schema)
  const texts = ['', 'NULL', 'a', 'A', 'a ', `'"\\{,}$1\n`, '\\u0000', 'lämp 😀', 'é'.repeat(512)]
  const attempts = texts.map((text) => attempt(text, 0, text))
  const startedAt = Date.UTC(2030, 0)
  await recordAttempts(attempts, [], startedAt)
  expect(await recordAttempts(attempts, [], 0)).toEqual(texts.map((key) => ({ key, name: key, count: 1, startedAt })))
  await recordAttempts([], attempts, 0)
  expect((await pool.query(RECORDS)).rows).toEqual([])
})

it.each([
  ['begin the same alarms in another order', [attempt('b', 1), attempt('a', 1)], []],
  ['end one alarm and begin another', [attempt('a', 1)], [attempt('b')]],
])('two nodes that %s do not deadlock', async (_, begun, ended) => {
  const { pool, schema, recordAttempts } = await setUp()
  await pool.query(schema)
  await recordAttempts([attempt('a'), attempt('b')], [], 1)
  // The transaction stands for a statement of the other node that has reached `a`, and goes on to `b`.
  const client = await pool.connect()
  onTestFinished(() => client.release())
  await client.query('BEGIN')
  await trackingStore(client).recordAttempts([attempt('a', 1)], [], 2)
  const recorded = recordAttempts(begun, ended, 3)
  await expect.poll(async () => (await pool.query(WAITING, ['Lock'])).rowCount, { timeout: 60_000 }).toBe(1)
  await client.query("SELECT FROM lots_shoal_tries WHERE id = 'b' FOR UPDATE NOWAIT; COMMIT")
  await recorded
})

it('recordAttempts does not wait to remove a record that another node has locked', async () => {
  const { pool, schema, recordAttempts } = await setUp(2, '-c lock_timeout=1s')
  await pool.query(schema)
  await recordAttempts([attempt('a'), attempt('b')], [], 1)
  const client = await pool.connect()
  onTestFinished(() => client.release())
  await client.query('BEGIN')
  await trackingStore(client).recordAttempts([attempt('a', 1)], [], 2)
  await recordAttempts([], [attempt('a'), attempt('b')], 3)
  await client.query('COMMIT')
  expect((await pool.query(RECORDS)).rows).toEqual([{ id: 'a', alarm: 'close', count: 2, started_at: 2 }])
})

it('recordAttempts does not scan a table that a backlog has filled with dead rows', async () => {
  const { pool, schema } = await setUp(1)
  // The statistics need a transaction, which the store accepts only through a wrapper.
  const { recordAttempts } = trackingStore({ query: (text, values) => pool.query(text, values) })
  await pool.query(`${schema} ANALYZE lots_shoal_tries; BEGIN;
    INSERT INTO lots_shoal_tries SELECT n, 'close', 1, 1 FROM generate_series(1, 10000) n; DELETE FROM lots_shoal_tries`)
  const scans = async () =>
    (await pool.query("SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'lots_shoal_tries'")).rows
  const before = await scans()
  await recordAttempts([attempt('a'), attempt('b')], [attempt('c'), attempt('d')], 1)
  expect(await scans()).toEqual(before)
})

it('a store with trackAttempts: false has no second table and no further methods', async () => {
  const { pool, tables } = await setUp()
  const store = postgresStore(pool, 'lots', UNTRACKED)
  await pool.query(store.schema)
  expect(Object.keys(store).sort()).toEqual(['due', 'load', 'purge', 'save', 'schema'])
  expect(await tables()).toEqual(['public.lots'])
})

const PUBLISH = 'CREATE PUBLICATION everything FOR ALL TABLES;'
const REFUSE_UNLOGGED = `CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() JOIN pg_class ON oid = objid WHERE relpersistence = 'u')
  THEN RAISE feature_not_supported; END IF;
END $$; CREATE EVENT TRIGGER refuse ON ddl_command_end EXECUTE FUNCTION refuse();`

it.each([
  ['an unlogged table', 'publishes all tables', PUBLISH, ['u']],
  ['a logged table', 'refuses unlogged tables', REFUSE_UNLOGGED, ['p']],
  ['no table', 'publishes all tables and refuses unlogged tables', PUBLISH + REFUSE_UNLOGGED, []],
  ['no table', 'is read-only', 'SET default_transaction_read_only = on', []],
])('the schema creates %s of attempts if the database %s', async (_table, _database, sql, persistence) => {
  const { pool } = await setUp(1)
  await pool.query(postgresStore(pool, 'lots', UNTRACKED).schema)
  await pool.query(sql)
  await pool.query(postgresStore(pool, 'lots').schema)
  const { rows } = await pool.query("SELECT relpersistence FROM pg_class WHERE relname = 'lots_shoal_tries'")
  expect(rows.map(({ relpersistence }) => relpersistence)).toEqual(persistence)
})

it.each(['read\\ committed', 'repeatable\\ read', 'serializable'])(
  'several connections can run the schema at once, with or without the first table (%s)',
  async (level) => {
    const { url, pool, schema, tables } = await setUp(8, `-c default_transaction_isolation=${level}`)
    const admin = openPool(url, { max: 1, idleTimeoutMillis: 0 })
    for (let round = 0; round < 2; round++) {
      // Every connection reads the catalog before the first one changes it.
      await admin.query("DROP TABLE IF EXISTS lots_shoal_tries; SELECT pg_advisory_lock(hashtext('shoal/keyed'))")
      const started = Promise.all(Array.from({ length: 8 }, () => pool.query(schema)))
      await expect.poll(async () => (await admin.query(WAITING, ['Lock'])).rowCount, { timeout: 60_000 }).toBe(8)
      await admin.query('SELECT pg_advisory_unlock_all()')
      await started
      expect(await tables()).toEqual(['public.lots', 'public.lots_shoal_tries'])
    }
    expect((await pool.query("SELECT FROM pg_indexes WHERE indexdef LIKE '%(shoal_due, id)%'")).rowCount).toBe(1)
  },
)

it('the schema adds the second table without locking the first, and then takes no lock at all', async () => {
  const { pool, schema } = await setUp(1)
  const locks = async () =>
    (
      await pool.query(`SELECT DISTINCT COALESCE(relation::regclass::text, locktype) AS name FROM pg_locks
        WHERE pid = pg_backend_pid() AND (relation::regclass::text IN ('lots', 'lots_shoal_tries') OR locktype = 'advisory')
        ORDER BY 1`)
    ).rows.map(({ name }) => name)
  await pool.query(postgresStore(pool, 'lots', UNTRACKED).schema)
  await pool.query(`BEGIN; ${schema}`)
  expect(await locks()).toEqual(['advisory', 'lots_shoal_tries'])
  await pool.query(`COMMIT; BEGIN; ${schema}`)
  expect(await locks()).toEqual([])
})

it('the schema creates the second table beside the first, wherever the search path finds that table', async () => {
  const { pool, schema, tables } = await setUp(1)
  await pool.query(
    `CREATE SCHEMA "My Shop"; SET search_path = "My Shop"; ${postgresStore(pool, 'lots', UNTRACKED).schema}`,
  )
  await pool.query(`SET search_path = public, "My Shop"; ${schema}`)
  const longName = 'x'.repeat(50)
  await pool.query(trackingStore(pool, longName).schema)
  expect(await tables()).toEqual([
    'My Shop.lots',
    'My Shop.lots_shoal_tries',
    `public.${longName}`,
    `public.${longName}_shoal_tries`,
  ])
})

it('a restricted role gets the remedy for a missing table and a missing right, and can repeat the schema', async () => {
  const { url, pool: owner } = await setUp()
  const role = `shoal_test_${randomBytes(8).toString('hex')}`
  await owner.query(`CREATE ROLE ${role} ROLE CURRENT_USER; CREATE SCHEMA shop; GRANT USAGE ON SCHEMA shop TO ${role}`)
  onTestFinished(async () => void (await owner.query(`DROP OWNED BY ${role}; DROP ROLE ${role}`)))
  const pool = openPool(url, { options: `-c role=${role}` })
  const { schema, recordAttempts, purgeAttempts } = trackingStore(pool, 'shop.order')
  const calls = [() => recordAttempts([attempt('a')], [attempt('b')], 1), () => purgeAttempts(1)]
  await owner.query(postgresStore(owner, 'shop.order', UNTRACKED).schema)
  await pool.query(schema) // The role may not create the second table, which must not stop its start.
  for (const call of calls) await expect(call()).rejects.toThrow(/"shop"."order_shoal_tries" is not set up.*'schema'/)
  await owner.query(schema)
  for (const call of calls) await expect(call()).rejects.toThrow(/"shop"."order_shoal_tries".*grant SELECT, INSERT/)
  await owner.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON shop.order_shoal_tries TO ${role}`)
  await pool.query(schema)
  for (const call of calls) await call()
})
