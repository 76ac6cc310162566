/** The option `batchLoads` of `postgresStore` on a real server. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { randomBytes } from 'node:crypto'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { checkStore, postgresStore } from '../../src/keyed/index.ts'
import { statementsFor } from '../../src/keyed/stores/postgres-sql.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { expectAlarmsAndDeletion } from './store-scenario.ts'

const LOCK_NOT_AVAILABLE = '55P03'
const INVALID_TEXT = '22P02'
const UUID = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1'

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

async function setUp({ idType = 'text', batchLoads = true, options = '' } = {}) {
  const url = await freshDatabase()
  const pool = openPool(url, { options })
  const context = new AsyncLocalStorage<string>()
  onTestFinished(() => context.disable())
  const queries: { values: unknown[]; context: string | undefined }[] = []
  const query = (text: string, values: unknown[]) => {
    queries.push({ values, context: context.getStore() })
    return pool.query(text, values)
  }
  const store = postgresStore({ query }, 'lots', { batchLoads })
  await pool.query(`CREATE TABLE lots (id ${idType} PRIMARY KEY, state json, version integer); ${store.schema}`)
  const insert = (key: string, json: string | null) => pool.query('INSERT INTO lots VALUES ($1, $2, 3, 2)', [key, json])
  const loadAll = (keys: readonly string[]) => Promise.all(keys.map((key) => store.load(key)))
  return { url, pool, store, context, queries, insert, loadAll }
}

const rowOf = (json: string | null) => ({ json, version: 3, shape: 2 })
const numbers = (length: number) => Array.from({ length }, (_, index) => `${index}`)

it('a store with both options passes checkStore, runs alarms, deletes and purges', async () => {
  const pool = openPool(await freshDatabase())
  for (const test of [checkStore, expectAlarmsAndDeletion]) {
    const store = postgresStore(pool, test.name.toLowerCase(), { trackAttempts: true, batchLoads: true })
    await pool.query(store.schema)
    await test(store)
  }
})

it('simultaneous loads share queries in groups of eight, outside the context of any caller', async () => {
  const { context, queries, insert, loadAll } = await setUp()
  const keys = numbers(17)
  for (const key of keys) await insert(key, key)
  expect(await context.run('tenant', () => loadAll(keys))).toEqual(keys.map(rowOf))
  expect(queries.map(({ context }) => context)).toEqual([undefined, undefined, undefined])
  expect(queries[2]?.values).toEqual(['16'])
})

it("without batchLoads, each load is a query with its key as the first value, in its caller's context", async () => {
  const { context, queries, loadAll } = await setUp({ batchLoads: false })
  await context.run('tenant', () => loadAll(['a', 'b']))
  expect(queries).toEqual(['a', 'b'].map((key) => ({ values: [key], context: 'tenant' })))
})

it('a group returns the right rows from a table whose name is also a word of the query', async () => {
  const pool = openPool(await freshDatabase())
  for (const table of new Set(statementsFor('LOTS').loadGroup.match(/\b[a-z_]+\b/g))) {
    const store = postgresStore(pool, table, { batchLoads: true })
    await pool.query(`${store.schema} INSERT INTO "${table}" VALUES ('a', '1', 3, 2), ('b', '2', 3, 2)`)
    const rows = await Promise.all(['b', 'missing', 'a'].map((key) => store.load(key)))
    expect(rows, table).toEqual([rowOf('2'), undefined, rowOf('1')])
  }
})

it('a group returns the right row for odd, missing, deleted and repeated keys', async () => {
  const { queries, insert, loadAll } = await setUp()
  const keys = ['', 'NULL', 'a', 'A', ' a ', 'a,b', '{a}', '"', '\\', '\\"', "'$1", 'a\nb', 'lämp 😀', 'é'.repeat(512)]
  const states = keys.map((key) => JSON.stringify(`${key}\0`))
  for (const [index, key] of keys.entries()) await insert(key, states[index]!)
  await insert('deleted', null)
  expect(await loadAll(['missing', 'deleted', 'a', ...keys, 'missing'])).toEqual([
    undefined,
    rowOf(null),
    rowOf(states[2]!),
    ...states.map(rowOf),
    undefined,
  ])
  expect(queries).toHaveLength(3)
})

it.each([
  ['uuid', `${UUID}1`.toUpperCase(), `${UUID}2`, `${UUID}3`],
  ['bigint', '007', '9007199254740993', '8'],
  ['numeric', '1.50', '2', '3'],
  ['varchar(3)', 'abc', 'b', 'abcd'],
])('a group finds the rows of an adopted table whose id has the type %s', async (idType, first, second, missing) => {
  const { queries, insert, loadAll } = await setUp({ idType })
  await insert(first, '1')
  await insert(second, '2')
  expect(await loadAll([second, missing, first])).toEqual([rowOf('2'), undefined, rowOf('1')])
  expect(queries).toHaveLength(1)
})

it('a key that the database refuses does not fail the other keys of its group', async () => {
  const { store, insert } = await setUp({ idType: 'integer' })
  await insert('1', '1')
  expect(await Promise.allSettled(['1', 'lamp', '2'].map((key) => store.load(key)))).toMatchObject([
    { value: rowOf('1') },
    { reason: { code: INVALID_TEXT } },
    { value: undefined },
  ])
})

it('a large row gets a query of its own, for which the other keys of its group do not wait', async () => {
  const { store, queries, insert } = await setUp()
  const large = JSON.stringify(randomBytes(20_000).toString('base64'))
  await insert('large', large)
  await insert('small', '1')
  const finished: string[] = []
  const load = async (key: string) => Promise.resolve(store.load(key)).finally(() => finished.push(key))
  expect(await Promise.all([load('large'), load('small')])).toEqual([rowOf(large), rowOf('1')])
  expect(finished).toEqual(['small', 'large'])
  expect(queries.slice(1).map(({ values }) => values)).toEqual([['large']])
})

it('a group that has waited for a lock fails its keys with that error, and does not wait again', async () => {
  const { url, store, queries } = await setUp({ options: '-c lock_timeout=1200ms' })
  await openPool(url, { idleTimeoutMillis: 0 }).query('BEGIN; LOCK lots')
  const results = await Promise.allSettled(numbers(8).map((key) => store.load(key)))
  expect(results).toMatchObject(Array(8).fill({ reason: { code: LOCK_NOT_AVAILABLE } }))
  expect(queries).toHaveLength(1)
})
