/** Tests what `doctor` says while the store of keyed state is blocked, as by a table lock. */
import { expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.js'
import { defineService, method, type ShoalNode } from '../../../../src/index.js'
import { type KeyedStore, keyedState, memoryStore } from '../../../../src/keyed/index.js'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.js'
import { probe } from '../../../sim/diagnostics/incident-tools.js'

const STORE = "the store of keyed state is slow or failing on 'shop'"
const ignore = () => {}

async function startShop(net: TestNetwork, options: { timeout?: number; maxInFlight?: number } = {}, keys = 20) {
  const Carts = defineService(
    'carts',
    { version: '1.0.0' },
    { add: method<[string], number>({ ...options, key: (id) => id }) },
  )
  const [web, shop] = [await net.node({ name: 'web' }), await net.node({ name: 'shop' })]
  for (const node of [web, shop]) node.on('fault', ignore)
  const rows = memoryStore()
  let unlocked: Promise<unknown> = Promise.resolve()
  const store: KeyedStore = {
    load: (key) => unlocked.then(() => rows.load(key)),
    save: (...args) => unlocked.then(() => rows.save(...args)),
  }
  const carts = keyedState<number>(shop, Carts, { store })
  await shop.provide(Carts, { add: (id) => carts.update(id, (count = 0) => count + 1) })
  await net.settled()

  async function keepCalling(call: (index: number) => Promise<unknown>): Promise<void> {
    for (let index = 0; await web.clock.sleep(200); index++) call(index).catch(ignore)
  }
  void keepCalling((index) => web.stub(Carts).add(`cart-${index % keys}`))
  await net.advance(1_000)
  return {
    web,
    shop,
    lock(ms: number) {
      unlocked = shop.clock.sleep(ms)
    },
    async addSlowService(node: ShoalNode) {
      await node.provide('reports', { build: () => node.clock.sleep(1_200) })
      void keepCalling(() => web.callCb('reports', 'build', []))
    },
    async check() {
      const probes = await net.run(Promise.all([web, shop].map((node) => probe(net, web, node))))
      return diagnose(probes, 'test', web.getInstances('carts'))
        .filter(({ check, ok, remark }) => (check === 'calls' && !ok) || (check === 'latency' && remark))
        .map(({ text }) => text)
    },
  }
}

it.each([
  ['default options', {}, 20],
  ['a short timeout', { timeout: 500 }, 20],
  ['few concurrency slots', { timeout: 2_000, maxInFlight: 2 }, 20],
  ['one busy key', { timeout: 2_000 }, 1],
])('doctor blames a locked store before anything else, for a method with %s', async (_, options, keys) => {
  await using net = createTestNetwork()
  const { lock, check } = await startShop(net, options, keys)
  expect(await check()).toEqual([])
  lock(600_000)
  for (const ms of [3_000, 10_000]) {
    await net.advance(ms)
    const found = await check()
    expect(found).not.toEqual([])
    for (const text of found) expect(text.split(/check|In addition/i)[0], text).toContain(STORE)
  }
})

it('doctor still names a slow service on the same node, and stops blaming a store that has recovered', async () => {
  await using net = createTestNetwork()
  const { shop, lock, addSlowService, check } = await startShop(net)
  await addSlowService(shop)
  lock(8_000)
  await net.advance(3_000)
  expect(await check()).toContainEqual(
    expect.stringMatching(/'reports.build' takes .* does not use keyed state, check its handler/),
  )
  await net.advance(65_000)
  expect(await check()).toEqual([expect.stringMatching(/^'reports.build' takes .*: check its handler/)])
})

it('doctor does not blame the store for a slow service on another node', async () => {
  await using net = createTestNetwork()
  const { web, lock, addSlowService, check } = await startShop(net)
  await addSlowService(web)
  lock(8_000)
  await net.advance(3_000)
  expect(await check()).toContainEqual(expect.stringMatching(/^'reports.build' takes .*: check its handler/))
})

it('doctor does not blame the store for a slow service beside a row that cannot be parsed', async () => {
  await using net = createTestNetwork()
  const { shop, addSlowService, check } = await startShop(net)
  await addSlowService(shop)
  const store = { ...memoryStore(), load: () => ({ json: '{"cut', version: 1, shape: 0 }) }
  const wallets = keyedState(shop, defineService('wallets', { version: '1.0.0' }, {}), { store })
  await expect(net.run(wallets.get('a'))).rejects.toThrow('could not be parsed')
  await net.advance(3_000)
  expect(await check()).toEqual([expect.stringMatching(/^'reports.build' takes .*: check its handler/)])
})
