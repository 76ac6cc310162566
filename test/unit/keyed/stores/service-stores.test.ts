/** An instance starts only if its stores can write, and does not run beside an earlier instance with another store. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { defineService, method, type ProvideOptions } from '../../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { addBackend, connectionTo } from '../../../../src/keyed/stores/backend.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const cartsOf = (version: string) => defineService('carts', { version }, { add: method<[id: string], number>() })
const Carts = cartsOf('1.0.0')
const OTHER_STORE = /does not share this instance's .*Give all instances one store/
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

/** A test changes `id` to move the database, and `error` to make it unreachable. */
interface Database {
  id: string
  error?: string | undefined
}

function storeOn(database: Database, close: () => unknown = () => {}): KeyedStore {
  const store = { ...memoryStore() }
  const connection = connectionTo(crypto.randomUUID(), async () => ({ close }))
  async function identify(): Promise<string> {
    await connection.get()
    if (database.error !== undefined) throw new Error(database.error)
    return database.id
  }
  addBackend(store, { name: 'table "carts"', connection, identify, check: identify })
  return store
}

function setUp() {
  const net = createTestNetwork({ latencyMs: 1 })
  onTestFinished(() => net.close())

  async function prepare(stores: readonly KeyedStore[], contract = Carts) {
    const node = await net.node({ logger: SILENT })
    await net.advance(1_000)
    const faults: string[] = []
    node.on('fault', ({ message }) => faults.push(message))
    for (const store of stores) keyedState(node, contract, { store })
    const provide = (options?: ProvideOptions) => node.provide(contract, { add: () => 1 }, options)
    return { node, faults, provide }
  }

  async function start(stores: readonly KeyedStore[], options?: ProvideOptions, contract = Carts) {
    const prepared = await prepare(stores, contract)
    return { ...prepared, registration: await net.run(prepared.provide(options)) }
  }

  /** The second instance starts while it cannot see the first, and then they meet. */
  async function startApart(earlierStore: KeyedStore, laterStore: KeyedStore, options?: ProvideOptions) {
    const [first, second] = [await prepare([earlierStore]), await prepare([laterStore])]
    net.partition([first.node], [second.node])
    const earlier = { ...first, registration: await net.run(first.provide()) }
    await net.advance(100)
    const later = { ...second, registration: await net.run(second.provide(options)) }
    net.heal()
    await net.advance(40_000)
    return { earlier, later }
  }

  return { net, prepare, start, startApart }
}

it('an instance whose store cannot write is not ready, skips its start hook, and starts once the store works', async () => {
  const { net, prepare } = setUp()
  const database: Database = { id: 'a', error: 'permission denied' }
  const { node, faults, provide } = await prepare([storeOn(database)])
  const start = vi.fn()
  const provided = provide({ start })
  await net.advance(100)
  expect(faults).toEqual([expect.stringContaining('permission denied')])
  expect(node.health().ready).toBe(false)
  expect(start).not.toHaveBeenCalled()
  database.error = undefined
  await net.run(provided, { timeout: 5_000 })
  expect(node.health().ready).toBe(true)
  expect(start).toHaveBeenCalledOnce()
})

it('provide rejects with the error of the store, and a new store then replaces the broken one', async () => {
  const { net, prepare } = setUp()
  const { node, provide } = await prepare([storeOn({ id: 'a', error: 'no such folder' })])
  await expect(net.run(provide({ startTimeout: 6_000 }))).rejects.toThrow('within 6000 ms: no such folder')
  await expect(net.run(provide({ startTimeout: 1_000 }))).rejects.toThrow('no such folder')
  keyedState(node, Carts, { store: storeOn({ id: 'a' }) })
  expect((await net.run(provide())).status).toBe('running')
})

it('a second instance with its own memoryStore is refused, and starts once the first is drained', async () => {
  const { net, prepare, start } = setUp()
  const first = await start([memoryStore()])
  const second = await prepare([memoryStore()])
  await expect(net.run(second.provide({ startTimeout: 6_000 }))).rejects.toThrow(OTHER_STORE)
  expect(first.registration.status).toBe('running')
  const provided = second.provide()
  await net.run(first.registration.drain())
  expect((await net.run(provided)).status).toBe('running')
})

it('an instance of another minor version is compared, and one of another major version is not', async () => {
  const { start } = setUp()
  await start([memoryStore()], {}, cartsOf('1.1.0'))
  for (const version of ['1.0.0', '1.2.0'])
    await expect(start([memoryStore()], { startTimeout: 1_000 }, cartsOf(version))).rejects.toThrow(OTHER_STORE)
  expect((await start([memoryStore()], {}, cartsOf('2.0.0'))).faults).toEqual([])
})

const on = (...ids: string[]): KeyedStore[] => ids.map((id) => storeOn({ id }))

it.each<[string, () => KeyedStore[], () => KeyedStore[]]>([
  ['the same store', () => on('a'), () => on('a')],
  ['an added store', () => on('a'), () => on('b', 'a')],
  ['a removed store', () => on('a', 'b'), () => on('b')],
  ['a wrapper', () => on('a'), () => [{ ...storeOn({ id: 'b' }) }]],
  ['a copy of its memoryStore', () => [memoryStore()], () => [{ ...memoryStore() }]],
  ['a store, after an instance that announces none', () => [], () => on('a')],
])('an instance with %s is not refused', async (_, earlierStores, laterStores) => {
  const { net, start } = setUp()
  const instances = [await start(earlierStores()), await start(laterStores())]
  await net.advance(11_000)
  expect(instances).toMatchObject(Array(2).fill({ faults: [], registration: { status: 'running' } }))
})

it('an instance is refused if it shares only one of two stores', async () => {
  const { start } = setUp()
  await start(on('a', 'b'))
  await expect(start(on('a', 'c'), { startTimeout: 1_000 })).rejects.toThrow(OTHER_STORE)
})

it('a crashed instance that is still listed does not refuse its successor', async () => {
  const { net, prepare, start } = setUp()
  const first = await start([memoryStore()])
  const second = await prepare([memoryStore()])
  expect(second.node.getNodes(Carts)).toEqual([first.node.name])
  net.freeze(first.node)
  await net.run(second.provide())
  expect(second.node.getNodes(Carts)).toContain(first.node.name)
  expect(second.faults.filter((fault) => OTHER_STORE.test(fault))).toEqual([])
  net.crash(first.node)
})

it('stores that running instances open on demand are not compared', async () => {
  const { net, start } = setUp()
  const instances = [await start([]), await start([])]
  for (const { node } of instances) keyedState(node, Carts, { store: storeOn({ id: node.name }) })
  await net.advance(11_000)
  expect(instances).toMatchObject(Array(2).fill({ faults: [], registration: { status: 'running' } }))
})

it('of two instances that meet with different stores, the later one fails, and stays failed after the other leaves', async () => {
  const { net, startApart } = setUp()
  const { earlier, later } = await startApart(memoryStore(), memoryStore())
  expect(earlier.registration.status).toBe('running')
  expect(later.faults).toContainEqual(expect.stringMatching(OTHER_STORE))
  expect(later.node.health().ready).toBe(false)
  await net.run(earlier.node.shutdown())
  await net.advance(21_000)
  expect(later.registration.health()).toMatchObject({ status: 'failed', reason: expect.stringContaining('store') })
})

it('a health check that recovers does not list an instance that has failed because of its store', async () => {
  const { net, startApart } = setUp()
  let isHealthy = true
  const healthCheck = { check: () => isHealthy, interval: 1_000 }
  const { earlier, later } = await startApart(memoryStore(), memoryStore(), { healthCheck })
  await net.run(earlier.node.shutdown())
  for (const each of [false, true]) {
    isHealthy = each
    await net.advance(10_000)
  }
  expect(later.registration.status).toBe('failed')
})

it('a failed instance serves again once it shares the store and its health check passes', async () => {
  const { net, startApart } = setUp()
  const database = { id: 'b' }
  let isHealthy = true
  const healthCheck = { check: () => isHealthy, interval: 1_000 }
  const { later } = await startApart(storeOn({ id: 'a' }), storeOn(database), { healthCheck })
  isHealthy = false
  await net.advance(10_000)
  database.id = 'a'
  await net.advance(11_000)
  expect(later.registration.status).toBe('failed')
  isHealthy = true
  await net.advance(10_000)
  expect(later.registration.status).toBe('running')
})

it('a failed instance that is paused while the stores become equal serves again after it resumes', async () => {
  const { net, startApart } = setUp()
  const database = { id: 'b' }
  const { later } = await startApart(storeOn({ id: 'a' }), storeOn(database))
  await net.run(later.registration.pause())
  database.id = 'a'
  await net.advance(11_000)
  await net.run(later.registration.resume())
  await net.advance(11_000)
  expect(later.registration.status).toBe('running')
})

it('instances keep serving when their database moves behind its URL, and forget its old ID after a minute', async () => {
  const { net, start } = setUp()
  const database = { id: 'old' }
  const instances = [await start([storeOn(database)]), await start([storeOn(database)])]
  database.id = 'new'
  instances.push(await start([storeOn(database)]))
  const idCounts = () =>
    instances[2]?.node.getInstances(Carts).map(({ meta }) => Object(meta['shoal.stores'])[0].length)
  await net.advance(50_000)
  expect(idCounts()?.toSorted()).toEqual([1, 2, 2])
  await net.advance(30_000)
  expect(idCounts()).toEqual([1, 1, 1])
  expect(instances.map(({ registration }) => registration.status)).toEqual(Array(3).fill('running'))
  expect(instances.slice(0, 2).flatMap(({ faults }) => faults)).toEqual([])
})

it('an instance refuses its replacement during a short outage of its database, but not after 30 s', async () => {
  const { net, prepare, start } = setUp()
  const database: Database = { id: 'lost' }
  await start([storeOn(database)])
  database.error = 'connection refused'
  const { node, provide } = await prepare(on('restored'))
  const provided = provide({ startTimeout: 60_000 })
  await net.advance(25_000)
  expect(node.health().ready).toBe(false)
  expect((await net.run(provided)).status).toBe('running')
})

it("the IDs of the stores survive setMeta, and do not publish later changes of the provider's object", async () => {
  const { net, start } = setUp()
  const database = { id: 'old' }
  const meta = { build: 1 }
  const { node, registration } = await start([storeOn(database)], { meta })
  for (const build of [1, 2]) {
    meta.build = 99
    database.id += '!'
    await net.advance(11_000)
    expect(node.getInstances(Carts)[0]?.meta).toEqual({ build, 'shoal.stores': [expect.any(Array)] })
    meta.build = 2
    registration.setMeta(meta)
    expect(node.getInstances(Carts)[0]?.meta).toHaveProperty(['shoal.stores'])
  }
})

it("a store's connection closes with its last node, after the stop hooks, even behind a wrapper", async () => {
  const { net, start } = setUp()
  const log: string[] = []
  const store = storeOn({ id: 'a' }, () => log.push('closed'))
  const options = { stop: () => log.push('stopped') }
  const instances = [await start([store], options), await start([{ ...store }], options)]
  for (const { node } of instances) await net.run(node.close())
  expect(log).toEqual(['stopped', 'stopped', 'closed'])
})

it('compares a store that was opened through a proxy of the node, beside one that was not', async () => {
  const { net, prepare } = setUp()
  const shared = memoryStore()
  const start = async (): Promise<string> => {
    const { node, provide } = await prepare([shared])
    const bound = (value: unknown): unknown => (typeof value === 'function' ? value.bind(node) : value)
    keyedState(new Proxy(node, { get: (own, name) => bound(Reflect.get(own, name)) }), Carts, { store: memoryStore() })
    return net.run(provide().then(() => 'running', String))
  }
  expect([await start(), await start()]).toEqual(['running', expect.stringMatching(OTHER_STORE)])
})
