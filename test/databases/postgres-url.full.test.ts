/** `postgresStore` with a URL on a real server: its start check, its pool and its groups of saves. */
import { randomBytes } from 'node:crypto'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { checkStore, keyedState, postgresStore } from '../../src/keyed/index.ts'
import { statementsFor } from '../../src/keyed/stores/postgres-sql.ts'
import { Lists } from '../support/add-ons/keyed-scene.ts'
import { backendOf, heldOpen } from '../support/add-ons/store-backends.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { until } from '../support/until.ts'
import { expectAlarmsAndDeletion, startNode } from './store-scenario.ts'

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']
const LOCK_NOT_AVAILABLE = '55P03'
const OTHER_CONNECTIONS = `FROM pg_stat_activity
  WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()`

const rowOf = (version: number, json = `${version}`) => ({ json, version, shape: 0, dueAt: null, alarms: null })
const withOptions = (url: string, options: string): string => `${url}?options=${encodeURIComponent(options)}`
const check = (url: string, table = 'lots') => backendOf(heldOpen(postgresStore(url, table))).check(() => {})

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

async function setUp() {
  const url = await freshDatabase()
  const admin = openPool(url, { max: 1, idleTimeoutMillis: 0 })
  const store = heldOpen(postgresStore(url, 'lots'))
  const saveAll = (version: number) =>
    KEYS.map((key) => Promise.resolve(store.save(key, rowOf(version), version === 1 ? undefined : rowOf(version - 1))))
  return { url, admin, store, saveAll }
}

it('a store with a URL creates its tables, passes checkStore, runs alarms, deletes and purges', async () => {
  const { url, admin, store } = await setUp()
  await checkStore(store)
  await expectAlarmsAndDeletion(heldOpen(postgresStore(url, 'order')))
  expect((await admin.query('SELECT FROM lots_shoal_tries')).rows).toEqual([])
})

it('the stores of a URL survive lost connections, and close their connections with their node', async () => {
  const url = await freshDatabase()
  const admin = openPool(url, { max: 1 })
  const node = await startNode()
  const stores = ['lots', 'bids'].map((table) => postgresStore(url, table))
  const states = stores.map((store) => keyedState(node, Lists, { store }))
  await node.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
  await admin.query(`SELECT pg_terminate_backend(pid, 60000) ${OTHER_CONNECTIONS}`)
  for (const state of states) await until('an update succeeds', () => state.update('k', () => true).catch(() => false))
  const { pool } = Object(await backendOf(stores[1]!).connection.get())
  expect(Object(await backendOf(stores[0]!).connection.get()).pool).toBe(pool)
  await node.close()
  expect(pool.ending).toBe(true)
})

it('the check of a role without rights gives the SQL with which the owner can grant them', async () => {
  const { url, admin } = await setUp()
  const role = `shoal_test_${randomBytes(8).toString('hex')}`
  await admin.query(`CREATE ROLE ${role} ROLE CURRENT_USER; REVOKE CREATE ON SCHEMA public FROM PUBLIC`)
  onTestFinished(async () => void (await admin.query(`DROP OWNED BY ${role}; DROP ROLE ${role}`)))
  const roleUrl = withOptions(url, `-c role=${role}`)
  for (const right of [undefined, 'INSERT', 'UPDATE', 'DELETE']) {
    if (right !== undefined) await admin.query(`REVOKE ${right} ON lots FROM ${role}`)
    const message = await check(roleUrl).catch((error: Error) => error.message)
    expect(message, right).toMatch(/cannot be written .*run this SQL as the owner: .*;$/)
    await admin.query(String(message).split('as the owner: ')[1]!)
    await check(roleUrl)
  }
  await expectAlarmsAndDeletion(heldOpen(postgresStore(roleUrl, 'lots')))
})

it('the check gives the remedy for a read-only or missing database, an unrelated table and another schema', async () => {
  const { url, admin, store } = await setUp()
  await store.load('a')
  await expect(check(withOptions(url, '-c default_transaction_read_only=on'))).rejects.toThrow('writable primary')
  await expect(check(`${url}_missing`)).rejects.toThrow(/cannot connect .*check the database and its URL/)

  await admin.query('CREATE TABLE users (id text PRIMARY KEY, state text NOT NULL, version integer)')
  await expect(check(url, 'users')).rejects.toThrow('choose another name, or adopt it by running store.schema')
  expect((await admin.query('SELECT * FROM users')).fields).toHaveLength(3)

  await admin.query('CREATE SCHEMA shop; ALTER TABLE lots SET SCHEMA shop')
  await expect(check(url)).rejects.toThrow('shop.lots is not on the search path')
  await check(url, 'shop.lots')
})

it('the ID of a store depends on its table, and not on its URL or on TRUNCATE', async () => {
  const { url, admin } = await setUp()
  async function idOf(eachUrl: string, table: string): Promise<string> {
    await check(eachUrl, table)
    return backendOf(postgresStore(eachUrl, table)).identify()
  }
  const id = await idOf(url, 'lots')
  await admin.query('TRUNCATE lots')
  expect(await idOf(`${url}?application_name=other`, 'public.lots')).toBe(id)
  expect(await idOf(url, 'bids')).not.toBe(id)
  await admin.query('DROP TABLE lots')
  expect(await idOf(url, 'lots')).not.toBe(id)
})

it('simultaneous saves share a transaction, and each reports its own conflict', async () => {
  const { admin, store, saveAll } = await setUp()
  expect(await Promise.all(saveAll(1))).toEqual(KEYS.map(() => 1))
  expect((await admin.query('SELECT DISTINCT xmin::text FROM lots')).rowCount).toBe(1)
  const results = await Promise.all([
    store.save('a', rowOf(1), undefined),
    store.save('b', rowOf(3), rowOf(2)),
    store.save('c', rowOf(2), { json: null, version: 1, shape: 0 }),
    store.save('d', rowOf(2, '"{\\"\\\\,"'), rowOf(1)),
    ...['1', '2'].map((json) => store.save('new', rowOf(1, json), undefined)),
    ...['1', '2'].map((json) => store.save('e', rowOf(2, json), rowOf(1))),
  ])
  expect(results.slice(0, 4)).toEqual([0, 0, 0, 1])
  expect(await store.load('d')).toMatchObject({ json: '"{\\"\\\\,"' })
  for (const [key, pair] of Object.entries({ new: results.slice(4, 6), e: results.slice(6) })) {
    expect(pair.toSorted()).toEqual([0, 1])
    expect(await store.load(key)).toMatchObject({ json: `${pair.indexOf(1) + 1}` })
  }
})

it.each([
  ['inserted a new key', 1, "INSERT INTO lots (id, version) VALUES ('d', 1)"],
  ['locked a row', 2, "SELECT FROM lots WHERE id = 'd' FOR UPDATE"],
])('an open transaction that has %s holds back no other save of its group', async (_, version, statement) => {
  const { admin, store, saveAll } = await setUp()
  await Promise.all(version === 1 ? [store.load('a')] : saveAll(1))
  await admin.query(`BEGIN; ${statement}`)
  const saves = saveAll(version)
  const [locked] = saves.splice(KEYS.indexOf('d'), 1)
  const outcome = locked?.catch(({ code }) => code)
  expect(await Promise.all(saves)).toEqual(Array(7).fill(1))
  await admin.query('ROLLBACK')
  expect([1, LOCK_NOT_AVAILABLE]).toContain(await outcome) // On a busy machine, the save may have given up.
})

it('a save that breaks a constraint fails no other save of its group', async () => {
  const { admin, store, saveAll } = await setUp()
  await store.load('a')
  await admin.query("ALTER TABLE lots ADD CHECK (id <> 'b')")
  const results = await Promise.allSettled(saveAll(1))
  expect(results).toMatchObject(KEYS.map((key) => (key === 'b' ? { reason: { code: '23514' } } : { value: 1 })))
})

it('a group that has waited for a locked table fails, and its saves do not wait again', async () => {
  const { url, admin, store, saveAll } = await setUp()
  await store.load('a')
  await admin.query('BEGIN; LOCK lots')
  const results = await Promise.allSettled(saveAll(1))
  expect(results).toMatchObject(KEYS.map(() => ({ status: 'rejected' })))
  expect(new Set(results.map((result) => Object(result).reason)).size).toBe(1)
  await admin.query('COMMIT')
  expect((await openPool(url).query('SELECT FROM lots')).rowCount).toBe(0)
})

it("a prepared group is not planned for each run, and leaves its connection's lock timeout unchanged", async () => {
  const { url, store } = await setUp()
  await store.load('a')
  const pool = openPool(url, { max: 1, lock_timeout: 3_000 })
  await pool.query('INSERT INTO lots (id, version) SELECT n, 1 FROM generate_series(1, 2000) AS n; ANALYZE lots')
  const { loadGroup, saveGroup } = statementsFor('lots')
  const columns = ['1', 2, 0, null, null, 1, true].map((value) => [value, value])
  for (let run = 0; run < 8; run++) {
    await pool.query({ name: 'load', text: loadGroup, values: [['1', '2']] })
    await pool.query({ name: 'save', text: saveGroup, values: [['1', '2'], ...columns] })
  }
  expect((await pool.query('SELECT FROM pg_prepared_statements WHERE generic_plans > 0')).rowCount).toBe(2)
  expect((await pool.query('SHOW lock_timeout')).rows).toEqual([{ lock_timeout: '3s' }])
})

it('a store keeps loading after a column has changed its type under a prepared statement', async () => {
  const { admin, store } = await setUp()
  await store.save('a', rowOf(1), undefined)
  await store.load('a')
  await admin.query('ALTER TABLE lots ALTER version TYPE integer')
  expect(await store.load('a')).toMatchObject({ version: 1 })
})
