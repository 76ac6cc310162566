/** `shoal/keyed` with the SQL of its guide on PostgreSQL, and with a caller that runs 1.5.0. */
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { createNode, type ShoalNode } from '../../src/index.js'
import { keyedState } from '../../src/keyed/index.js'
import { append, type List, Lists } from '../support/add-ons/keyed-scene.js'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.js'
import { recipeText, runRecipe } from '../support/docs/recipe.js'
import { importRelease, isInHistory } from '../support/package/released-versions.js'

async function startNode(create: typeof createNode = createNode, seeds: string[] = []): Promise<ShoalNode> {
  const node = await create({ defaults: '1.5', cluster: 'shop', bind: '127.0.0.1:0', seeds })
  onTestFinished(() => node.close())
  return node
}

it.skipIf(POSTGRES_MISSING)(
  "the guide's SQL refuses a repeated save, and orders the updates of two nodes",
  async () => {
    // The database can be dropped while a connection is still closing.
    const pool = new pg.Pool({ connectionString: await freshDatabase() }).on('error', () => {})
    onTestFinished(() => pool.end())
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

it.skipIf(!isInHistory('1.5.0'))('a caller of 1.5.0 updates and watches a key, and learns of a doubt', async () => {
  const released = await importRelease('1.5.0')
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
})
