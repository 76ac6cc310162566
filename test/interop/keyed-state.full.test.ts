/** `shoal/keyed` with the SQL of its guide on PostgreSQL, with the tables that every release wrote, and with a released caller. */
import type { Pool } from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { createNode, type ShoalNode } from '../../src/index.js'
import type * as keyed from '../../src/keyed/index.js'
import { type KeyedLoadSaveOptions, keyedState, postgresStore, withAlarms } from '../../src/keyed/index.js'
import { append, type List, Lists } from '../support/add-ons/keyed-scene.js'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.js'
import { openPool } from '../support/docs/postgres-pool.js'
import { recipeText, runRecipe } from '../support/docs/recipe.js'
import {
  importRelease,
  importReleaseWithKeyed,
  isInHistory,
  LATEST_RELEASE,
  releasesSince,
  type Shoal,
} from '../support/package/released-versions.js'

async function startNode(create: typeof createNode = createNode, seeds: string[] = []): Promise<ShoalNode> {
  const node = await create({ cluster: 'shop', bind: '127.0.0.1:0', seeds })
  onTestFinished(() => node.close())
  return node
}

it.skipIf(POSTGRES_MISSING)(
  "the guide's SQL refuses a repeated save, and orders the updates of two nodes",
  async () => {
    const pool = openPool(await freshDatabase())
    await pool.query(recipeText('../reference/keyed-state', 'CREATE TABLE'))
    const store = runRecipe('../reference/keyed-state', 'function lotStore', 'lotStore(pool)', { pool })
    let previous: unknown
    for (const next of [
      { state: ['a'], version: 1 },
      { state: null, version: 2 },
    ]) {
      expect([await store.save('old', next, previous), await store.save('old', next, previous)]).toEqual([1, 0])
      previous = await store.load('old')
      expect(previous).toEqual(next)
    }
    const writers = [await startNode(), await startNode()].map(async (node) => {
      const lists = keyedState<List>(node, Lists, { ...store, timeout: 60_000 })
      for (let count = 0; count < 50; count++) await lists.update('k', append(`${node.name} ${count}`))
    })
    await Promise.all(writers)
    const { state, version } = await store.load('k')
    expect([new Set(state).size, version]).toEqual([100, 100])
  },
)

interface Lot {
  readonly bids: List
  readonly $alarms?: { close?: number }
}

/** Creates the table that the manual of 1.6.0 gave, and returns its `load` and `save`. */
async function createReleasedTable(pool: Pool): Promise<KeyedLoadSaveOptions<Lot>> {
  await pool.query('CREATE TABLE lots (id text PRIMARY KEY, state jsonb NOT NULL, version integer NOT NULL)')
  return {
    timeout: 60_000,
    load: async (id) => (await pool.query('SELECT state, version FROM lots WHERE id = $1', [id])).rows[0],
    async save(id, next, previous) {
      const sql = previous
        ? 'UPDATE lots SET state = $2, version = $3 WHERE id = $1 AND version = $3 - 1'
        : 'INSERT INTO lots VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING'
      return (await pool.query(sql, [id, JSON.stringify(next.state), next.version])).rowCount
    },
  }
}

function bid(bidder: string): (lot: Lot | undefined) => Lot {
  return (lot) => ({ ...lot, bids: [...(lot?.bids ?? []), bidder] })
}

it.skipIf(POSTGRES_MISSING || !isInHistory('1.6.0'))(
  'postgresStore adopts a table of 1.6.0, and loses no update while both versions write',
  async () => {
    const released = await importReleaseWithKeyed('1.6.0')
    const pool = openPool(await freshDatabase())
    const oldNode = await startNode(released.createNode)
    const oldLots = released.keyedState<Lot>(oldNode, Lists, await createReleasedTable(pool))
    for (const key of ['lamp', 'vase', 'shared']) await oldLots.update(key, bid('é😀'))

    const store = postgresStore(pool, 'lots')
    await expect(store.load('lamp')).rejects.toThrow('is not set up')
    await pool.query(store.schema)
    const node = await startNode()
    const lots = keyedState<Lot>(node, Lists, {
      store,
      timeout: 60_000,
      alarms: { close: (_id, _lot, { update }) => update((lot) => withAlarms(bid('last')(lot), { close: undefined })) },
    })
    const writers = Object.entries({ old: oldLots, new: lots }).map(async ([name, writer]) => {
      await writer.update(name, bid(name))
      for (let count = 0; count < 25; count++) await writer.update('shared', bid(`${name} ${count}`))
    })
    await Promise.all(writers)
    expect([await lots.get('old'), await oldLots.get('new')]).toEqual([{ bids: ['old'] }, { bids: ['new'] }])
    const { bids } = (await lots.get('shared', { maxAge: 0 }))!
    expect([bids.length, new Set(bids).size]).toEqual([51, 51])

    // 1.6.0 must be gone before the first alarm or deletion.
    await oldNode.close()
    await lots.update('lamp', (lot) => withAlarms(lot!, { close: 0 }))
    await node.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
    await expect.poll(() => lots.get('lamp'), { timeout: 60_000 }).toMatchObject({ bids: ['é😀', 'last'] })
    await lots.delete('vase')
    expect(await store.load('vase')).toEqual({ json: null, version: 2, shape: 0 })
  },
)

for (const release of releasesSince('1.7.0'))
  it.skipIf(POSTGRES_MISSING || !isInHistory(release))(
    `postgresStore opens the states, deletions and alarms that ${release} has stored`,
    async () => {
      const released = (await importReleaseWithKeyed(release)) as Shoal & typeof keyed
      const pool = openPool(await freshDatabase())
      const oldStore = released.postgresStore(pool, 'lots')
      await pool.query(oldStore.schema)
      const oldNode = await startNode(released.createNode)
      // The node does not provide the service, so it runs no alarm.
      const oldLots = released.keyedState<Lot>(oldNode, Lists, {
        store: oldStore,
        timeout: 60_000,
        alarms: { close() {} },
      })
      for (const key of ['lamp', 'vase', 'sold']) await oldLots.update(key, bid('é😀'))
      await oldLots.update('lamp', (lot) => released.withAlarms(lot!, { close: 0 }))
      await oldLots.delete('sold')
      await oldNode.close()

      const store = postgresStore(pool, 'lots')
      await pool.query(store.schema)
      const node = await startNode()
      const lots = keyedState<Lot>(node, Lists, {
        store,
        timeout: 60_000,
        alarms: {
          close: (_id, _lot, { update }) => update((lot) => withAlarms(bid('last')(lot), { close: undefined })),
        },
      })
      expect([await lots.get('vase'), await lots.get('sold')]).toEqual([{ bids: ['é😀'] }, undefined])
      expect(await lots.update('sold', bid('again'))).toEqual({ bids: ['again'] })
      await node.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
      await expect.poll(() => lots.get('lamp'), { timeout: 60_000 }).toMatchObject({ bids: ['é😀', 'last'] })
    },
  )

it.skipIf(POSTGRES_MISSING || !isInHistory('1.8.1'))(
  'postgresStore runs a late alarm in a table of 1.8.1, which has no table of attempts, and gives the remedy',
  async () => {
    const released = (await importReleaseWithKeyed('1.8.1')) as Shoal & typeof keyed
    const pool = openPool(await freshDatabase())
    const oldStore = released.postgresStore(pool, 'lots')
    await pool.query(oldStore.schema)
    const oldNode = await startNode(released.createNode)
    const oldLots = released.keyedState<Lot>(oldNode, Lists, {
      store: oldStore,
      timeout: 60_000,
      alarms: { close() {} },
    })
    await oldLots.update('lamp', (lot) => released.withAlarms(bid('first')(lot), { close: 0 }))
    await oldNode.close()

    const node = await startNode()
    const causes: string[] = []
    node.on('fault', (fault) => {
      if ('reason' in fault && fault.reason === 'store-failed') causes.push(String(fault.cause))
    })
    const lots = keyedState<Lot>(node, Lists, {
      store: postgresStore(pool, 'lots'),
      timeout: 60_000,
      alarms: { close: (_id, _lot, { update }) => update((lot) => withAlarms(bid('last')(lot), { close: undefined })) },
    })
    await node.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
    await expect.poll(() => lots.get('lamp'), { timeout: 60_000 }).toMatchObject({ bids: ['first', 'last'] })
    expect(causes).toEqual([expect.stringMatching(/"lots_shoal_tries" is not set up.*alarms still run.*'schema'/)])
  },
)

it.skipIf(!isInHistory(LATEST_RELEASE))(
  'a released caller updates and watches a key, and learns of a doubt',
  async () => {
    const released = await importRelease(LATEST_RELEASE)
    const server = await startNode()
    const lists = keyedState<List>(server, Lists, {
      maxAge: Number.POSITIVE_INFINITY,
      load: () => ({ state: [], version: 1 }),
      save: (key) => key !== 'broken' || Promise.reject(new Error('down')),
    })
    const add = (id: string, item: unknown): Promise<List> => lists.update(id, append(item))
    const registration = await server.provide(Lists, { add, put: add, watch: (id) => lists.watch(id) })
    const web = await startNode(released.createNode, [server.address])
    await web.waitForServices(['lists'])
    const feed = web.streamCb('lists', 'watch', ['k'], { key: 'k' })[Symbol.asyncIterator]()
    expect((await feed.next()).value).toEqual([])
    expect(await web.callCb('lists', 'add', ['k', 'a'], { key: 'k' })).toEqual(['a'])
    expect((await feed.next()).value).toEqual(['a'])
    await expect(web.callCb('lists', 'add', ['broken', 'a'], { key: 'broken' })).rejects.toMatchObject({
      remote: { code: 'CONNECTION_LOST', executed: 'maybe' },
    })
    await registration.stop()
    await expect(feed.next()).rejects.toMatchObject({ remote: { code: 'UNAVAILABLE' } })
  },
)
