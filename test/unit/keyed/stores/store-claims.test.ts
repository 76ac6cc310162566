/** Two services of one process must not keep their state in the same rows by accident. */
import { expect, it } from 'vitest'
import { defineService } from '../../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore, postgresStore } from '../../../../src/keyed/index.ts'
import { KeyedScene } from '../../../support/add-ons/keyed-scene.ts'

type Stores = () => [KeyedStore, KeyedStore]

const newPool = () => ({ query: async () => ({ rows: [] }) })

function twice(wrap: (store: KeyedStore) => KeyedStore = (store) => store): [KeyedStore, KeyedStore] {
  const store = memoryStore()
  return [store, wrap(store)]
}

function tables(first: string, second: string): [KeyedStore, KeyedStore] {
  const pool = newPool()
  return [postgresStore(pool, first), postgresStore(pool, second)]
}

/** Gives the first store to the service 'carts' on one node, and the second store to `name` on another node. */
async function use([first, second]: [KeyedStore, KeyedStore], name: string) {
  const { net } = new KeyedScene()
  keyedState(await net.node(), defineService('carts', { version: '1.0.0' }, {}), { store: first })
  return keyedState(await net.node(), defineService(name, { version: '1.1.0' }, {}), { store: second })
}

it.each<[string, Stores]>([
  ['the same store', twice],
  ['another store of the same table', () => tables('state', 'state')],
])('keyedState refuses a second service with %s', async (_what, stores) => {
  await expect(use(stores(), 'wallets')).rejects.toThrow(/'wallets' and 'carts' use the same store.*its own table/)
})

it.each<[string, Stores, string]>([
  ['the same service with the same store', twice, 'carts'],
  ['a second service with a wrapper of the store', () => twice((store) => ({ ...store })), 'wallets'],
  ['a second service with another table', () => tables('carts', 'wallets'), 'wallets'],
  [
    'a second service with another pool',
    () => [postgresStore(newPool(), 'state'), postgresStore(newPool(), 'state')],
    'wallets',
  ],
])('keyedState accepts %s', async (_what, stores, name) => {
  const state = await use(stores(), name)
  expect(await state.get('ada')).toBeUndefined()
})
