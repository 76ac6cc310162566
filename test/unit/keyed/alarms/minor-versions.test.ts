/** Keyed state under the default `versions`, while instances of two minor versions run. Virtual time. */
import { beforeEach, expect, it } from 'vitest'
import { defineService } from '../../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import {
  type Handler,
  KeyedStoreScene,
  type Lot,
  MAIL_DUE,
  removeMail,
} from '../../../support/add-ons/keyed-store-scene.ts'

const KEYS = Array.from({ length: 20 }, (_, index) => `k${index}`)

let scene: KeyedStoreScene
/** The version and the key of each call of the handler. */
let calls: [string, string][]
beforeEach(() => {
  scene = new KeyedStoreScene()
  calls = []
})

async function start(version: string, store: KeyedStore = scene.store) {
  const Lots = defineService('lots', { version }, {})
  const node = await scene.net.node({ name: `lots-${version}` })
  const mail: Handler = async (key, lot, context) => {
    calls.push([version, key])
    await scene.net.sleep(3_000)
    await removeMail(key, lot, context)
  }
  const lots = keyedState<Lot>(node, Lots, { store, alarms: { mail }, alarmConcurrency: KEYS.length, maxAge: 600_000 })
  await node.provide(Lots, {})
  await scene.net.settled()
  return { node, lots }
}

it('each alarm runs on one instance within a second, although the new instance has saved all of them', async () => {
  await start('1.0.0')
  const { lots } = await start('1.1.0')
  await scene.net.run(Promise.all(KEYS.map((key) => lots.update(key, () => MAIL_DUE))))
  await scene.net.advance(1_100)
  expect(calls).toHaveLength(KEYS.length)
  await scene.net.advance(20_000)
  expect(calls.map(([, key]) => key).sort()).toEqual(KEYS.toSorted())
  expect(new Set(calls.map(([version]) => version))).toEqual(new Set(['1.0.0', '1.1.0']))
})

it('two major versions run all alarms of their own stores', async () => {
  const servers = [await start('1.0.0'), await start('2.0.0', memoryStore())]
  for (const { lots } of servers) await scene.net.run(Promise.all(KEYS.map((key) => lots.update(key, () => MAIL_DUE))))
  await scene.net.advance(20_000)
  expect(calls).toHaveLength(2 * KEYS.length)
})

it.each([
  ['1.0.0', '1.1.0', 2],
  ['1.1.0', '1.0.0', 2],
  ['1.0.0', '1.0.1', 1],
])(
  'an instance of %s beside an instance of %s reads price %i after another writer has replaced price 1',
  async (own, other, price) => {
    const { node, lots } = await start(own)
    await start(other)
    const key = KEYS.find((each) => node.getNodes('lots', { key: each })[0] === node.name) as string
    await scene.net.run(lots.update(key, () => ({ price: 1 })))
    scene.write(key, { price: 2 })
    await scene.net.advance(2_000)
    expect(await scene.net.run(lots.get(key))).toEqual({ price })
  },
)

it('a state that was cached before a deploy has ended is loaded again, and then stays for maxAge', async () => {
  const { lots } = await start('1.1.0')
  await scene.net.run(lots.update('k', () => ({ price: 1 })))
  const old = await start('1.0.0')
  await scene.net.run(old.lots.update('k', () => ({ price: 2 })))
  await scene.net.run(old.node.shutdown())
  await scene.net.advance(2_000)
  expect(await scene.net.run(lots.get('k'))).toEqual({ price: 2 })
  const { loads } = lots.stats()
  await scene.net.advance(10_000)
  await scene.net.run(lots.get('k'))
  expect(lots.stats().loads).toBe(loads)
})
