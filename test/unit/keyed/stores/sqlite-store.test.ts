/** `sqliteStore` on real files. */
import { copyFileSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { defineService, method } from '../../../../src/index.ts'
import { checkStore, keyedState, sqliteStore } from '../../../../src/keyed/index.ts'
import { attemptsOf } from '../../../../src/keyed/stores/store.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { backendOf, heldOpen } from '../../../support/add-ons/store-backends.ts'
import { temporaryFolder } from '../../../support/temporary-file.ts'

/** Every later release must open this file. Never change this text. */
const STORED_BY_3_0 = `
PRAGMA journal_mode = WAL;
CREATE TABLE carts (id TEXT PRIMARY KEY, state TEXT, version INTEGER NOT NULL,
  shoal_shape INTEGER NOT NULL DEFAULT 0, shoal_due INTEGER, shoal_alarms TEXT) STRICT;
CREATE INDEX carts_shoal_due ON carts (shoal_due, id) WHERE shoal_due IS NOT NULL;
CREATE TABLE carts_shoal_tries (id TEXT, alarm TEXT, count INTEGER NOT NULL,
  started_at INTEGER NOT NULL, PRIMARY KEY (id, alarm)) STRICT;
INSERT INTO carts VALUES
  ('older', '["lamp"]', 7, 0, NULL, NULL),
  ('jörg 😀', '{"items":["vase\\u0000"]}', 4294967297, 1, NULL, NULL),
  ('007', '{"items":[],"$alarms":{"expire":1800000000000}}', 2, 1, 1800000000000, '{"expire":1800000000000}'),
  ('deleted', NULL, 3, 0, 1800086400000, NULL);
INSERT INTO carts_shoal_tries VALUES ('007', 'expire', 2, 1800000005000);`

const Carts = defineService('carts', { version: '1.0.0' }, { add: method<[id: string], void>() })
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

const newPath = (): string => join(temporaryFolder(), 'state.db')
const rowOf = (json: string, version = 1) => ({ json, version, shape: 0, dueAt: null, alarms: null })
const openStore = (path: string, table = 'carts') => heldOpen(sqliteStore(path, table))

function openDatabase(path: string, sql = ''): DatabaseSync {
  const database = new DatabaseSync(path)
  onTestFinished(() => database.close())
  database.exec(`PRAGMA synchronous = OFF; ${sql}`)
  return database
}

async function startNode() {
  const net = createTestNetwork({ time: 'real' })
  onTestFinished(() => net.close())
  return net.node({ logger: SILENT })
}

it('sqliteStore creates its file, and passes checkStore', { timeout: 60_000 }, async () => {
  await checkStore(openStore(newPath(), 'order')) // The name is a reserved word.
})

it('a file of release 3.0 opens with its states, versions, shapes, alarms, deletions and attempts', async () => {
  const path = newPath()
  const database = openDatabase(path, STORED_BY_3_0)
  const store = openStore(path)
  const attempt = { key: '007', name: 'expire', waitedFor: 0 }
  expect(await attemptsOf(store)?.recordAttempts([attempt], [], 0)).toEqual([
    { key: '007', name: 'expire', count: 2, startedAt: 1_800_000_005_000 },
  ])
  expect(await store.due(1_900_000_000_000, 10, undefined)).toEqual([
    { key: '007', dueAt: 1_800_000_000_000, alarms: '{"expire":1800000000000}' },
  ])
  expect(await store.load('deleted')).toEqual({ json: null, version: 3, shape: 0 })
  expect([await store.purge(1_800_086_399_999), await store.purge(1_800_086_400_000)]).toEqual([0, 1])

  const migrations = [(items: string[]) => ({ items })]
  const carts = keyedState<{ items: string[] }>(await startNode(), Carts, { store, migrations, timeout: 60_000 })
  expect(await Promise.all(['older', 'jörg 😀', '007', '7'].map((key) => carts.get(key)))).toEqual([
    { items: ['lamp'] },
    { items: ['vase\0'] },
    { items: [], $alarms: { expire: 1_800_000_000_000 } },
    undefined,
  ])
  await carts.update('jörg 😀', () => ({ items: [] }))
  expect(database.prepare("SELECT state, version, shoal_shape FROM carts WHERE id = 'jörg 😀'").all()).toEqual([
    { state: '{"items":[]}', version: 4_294_967_298, shoal_shape: 1 },
  ])
})

it('a new file has the tables and the journal mode of release 3.0', async () => {
  const path = newPath()
  await openStore(path).load('lamp')
  const formatOf = (database: DatabaseSync) => [
    database.prepare('PRAGMA journal_mode').get(),
    ...database
      .prepare('SELECT sql FROM sqlite_schema ORDER BY name')
      .all()
      .map(({ sql }) => String(sql).replace(/["\s]/g, '')),
  ]
  expect(formatOf(openDatabase(path))).toEqual(formatOf(openDatabase(newPath(), STORED_BY_3_0)))
})

it('sqliteStore counts the attempts of an alarm, and removes those that have ended or expired', async () => {
  const attempts = attemptsOf(openStore(newPath()))!
  const alarm = { key: 'lamp', name: 'close' }
  const begin = (waitedFor: number, now: number) => attempts.recordAttempts([{ ...alarm, waitedFor }], [], now)
  expect([await begin(0, 5), await begin(1, 6.5)]).toEqual([[], []])
  await attempts.purgeAttempts(6)
  expect(await begin(1, 7)).toEqual([{ ...alarm, count: 2, startedAt: 6 }])
  await attempts.recordAttempts([], [alarm], 8)
  expect(await begin(0, 9)).toEqual([])
  await attempts.purgeAttempts(10)
  expect(await begin(0, 11)).toEqual([])
})

it('a save waits for a locked file without blocking the event loop or reads, and is stored once', async () => {
  const path = newPath()
  const store = openStore(path)
  await store.save('lamp', rowOf('1'), undefined)
  const other = openDatabase(path, 'BEGIN IMMEDIATE')
  const saved = store.save('lamp', rowOf('2', 2), rowOf('1'))
  await nextTurn()
  expect(await store.load('lamp')).toMatchObject({ json: '1' })
  await nextTurn()
  other.exec('COMMIT')
  expect(await saved).toBe(1)
})

it.each([
  ['a refused statement fails only its own save', 'ABORT', ['fulfilled', 'rejected', 'fulfilled'], ['a', 'c']],
  ['a rollback fails all saves of its turn', 'ROLLBACK', Array(3).fill('rejected'), []],
])('%s', async (_, action, statuses, stored) => {
  const path = newPath()
  const store = openStore(path)
  await store.load('a')
  const trigger = `CREATE TRIGGER no_b BEFORE INSERT ON carts WHEN new.id = 'b'
    BEGIN SELECT RAISE(${action}, 'no'); END`
  const database = openDatabase(path, trigger)
  const results = await Promise.allSettled(['a', 'b', 'c'].map((key) => store.save(key, rowOf('1'), undefined)))
  expect(results.map(({ status }) => status)).toEqual(statuses)
  expect(database.prepare('SELECT id FROM carts').all()).toEqual(stored.map((id) => ({ id })))
  expect(await store.save('d', rowOf('1'), undefined)).toBe(1)
})

it('more saves than one commit takes are all stored', async () => {
  const store = openStore(newPath())
  await store.load('a')
  const saves = Array.from({ length: 1_001 }, (_, index) => store.save(`${index}`, rowOf('1'), undefined))
  expect(await Promise.all(saves)).toEqual(Array(1_001).fill(1))
})

it.each<[string, (path: string) => unknown]>([
  ['is not a database', (path) => writeFileSync(path, 'a list of carts\n'.repeat(100))],
  ['is a folder', (path) => mkdirSync(path)],
  ['has an unrelated table of that name', (path) => openDatabase(path, 'CREATE TABLE carts (id TEXT, total)')],
])('the check of a file that %s fails with the remedy', async (_, prepare) => {
  const path = newPath()
  prepare(path)
  await expect(backendOf(openStore(path)).check(() => {})).rejects.toThrow(/cannot be written .*it needs an existing/)
})

it('an instance starts only once its folder exists, and closes the file with its node', async () => {
  const path = join(temporaryFolder(), 'data', 'state.db')
  const node = await startNode()
  keyedState(node, Carts, { store: sqliteStore(path, 'carts') })
  const provided = node.provide(Carts, { add() {} }, { startTimeout: 100 })
  await expect(provided).rejects.toThrow(/state\.db cannot be written .*existing, writable folder/)
  mkdirSync(dirname(path))
  await node.provide(Carts, { add() {} })
  expect(existsSync(`${path}-wal`)).toBe(true)
  await node.close()
  expect(existsSync(`${path}-wal`)).toBe(false)
})

it('two paths to one file have the same ID, and a copy of the file or another table has another ID', async () => {
  const [path, copy, link] = [newPath(), newPath(), join(temporaryFolder(), 'link')]
  new DatabaseSync(path).close()
  copyFileSync(path, copy)
  symlinkSync(dirname(path), link, 'junction')
  const ids = []
  for (const store of [openStore(path), openStore(join(link, 'state.db')), openStore(copy), openStore(path, 'lots')])
    ids.push(await backendOf(store).identify())
  expect(ids[1]).toBe(ids[0])
  expect(new Set(ids).size).toBe(3)
})

it.each([
  [undefined, 'carts', "a path such as 'state.db'"],
  ['', 'carts', "a path such as 'state.db'"],
  [':memory:', 'carts', 'use memoryStore()'],
  ['file:state.db', 'carts', "a path such as 'state.db'"],
  ['postgres://shop:secret@127.0.0.1/shop', 'carts', /^sqliteStore takes a path, not a URL$/],
  ['state.db', 'shop.carts', 'table must be'],
  ['state.db', 'carts"', 'table must be'],
])('sqliteStore refuses the path %o with the table %o', (path, table, message) => {
  expect(() => sqliteStore(path as string, table)).toThrow(message)
})
