/** Tests what `doctor` says while the store of keyed state is blocked, as by a table lock. */
import { expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { defineService, method } from '../../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { probe } from '../../../sim/diagnostics/incident-tools.ts'
import { lines } from '../../../support/cli/doctor-simulation.ts'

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
    lock(ms: number) {
      unlocked = shop.clock.sleep(ms)
    },
    async check() {
      const probes = await net.run(Promise.all([web, shop].map((node) => probe(net, web, node))))
      return diagnose(probes, 'test', web.getInstances('carts'))
        .filter(({ check, remark }) => remark && (check === 'faults' || check === 'causes'))
        .map(({ text }) => text)
    },
  }
}

it.each([
  ['default options', {}, 20],
  ['a short timeout', { timeout: 500 }, 20],
  ['few concurrency slots', { timeout: 2_000, maxInFlight: 2 }, 20],
  ['one busy key', { timeout: 2_000 }, 1],
])('doctor names a locked store and the method that uses it, for a method with %s', async (_, options, keys) => {
  await using net = createTestNetwork()
  const { lock, check } = await startShop(net, options, keys)
  expect(await check()).toEqual([])
  lock(600_000)
  await net.advance(3_000)
  expect(await check()).toEqual(lines("^'shop' reported SERVICE_FAILED.*store", "^'carts.add'"))
})
