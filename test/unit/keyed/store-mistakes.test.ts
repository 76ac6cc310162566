/** With the option `store`, each wrong option, time, key or row gets an error with the remedy. Virtual time. */
import { beforeEach, describe, expect, it } from 'vitest'
import { keyedState, withAlarms } from '../../../src/keyed/index.js'
import { outcomeOf } from '../../support/add-ons/keyed-scene.js'
import { fail, KeyedStoreScene, type Lot, Lots, removeMail } from '../../support/add-ons/keyed-store-scene.js'

let scene: KeyedStoreScene
let net: KeyedStoreScene['net']
beforeEach(() => {
  scene = new KeyedStoreScene()
  net = scene.net
})

function invalid(text: string): object {
  return { code: 'INVALID_ARGUMENT', message: expect.stringContaining(text) }
}

it.each<[string, object, string]>([
  ['no store', { store: undefined }, 'pass postgresStore(pool, table) or memoryStore()'],
  ['a pool as the store', { store: { query: fail } }, 'pass postgresStore(pool, table) or memoryStore()'],
  ['a store beside load and save', { load: fail, save: fail }, "'store' cannot be combined with load and save"],
  ['the methods of a store', { load: fail, save: fail, purge: fail }, 'pass { store }'],
  ['alarms and a store without due', { store: { load: fail, save: fail }, alarms: {} }, "the method 'due'"],
  ['a misspelt name', { alarm: {} }, "Did you mean 'alarms'?"],
  ['a time as a handler', { alarms: { mail: 0 } }, 'a function for each name'],
  ['a missing migration', { migrations: [undefined] }, 'an array of functions'],
  ['no concurrency', { alarmConcurrency: 0 }, 'a whole number from 1'],
])('refuses options with %s', async (_mistake, options, text) => {
  await expect(scene.startNode(options)).rejects.toMatchObject(invalid(text))
})

it.each<unknown>([-1, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53, '5', new Date(0), false])(
  'refuses the alarm time %o',
  async (time) => {
    const { lots } = await scene.startServer()
    const $alarms = { mail: time as number }
    expect(() => withAlarms<Lot>({}, $alarms)).toThrow('use ms since 1970')
    await expect(net.run(lots.update('k', () => ({ $alarms })))).rejects.toMatchObject(invalid('use ms since 1970'))
  },
)

it.each([[undefined], [null], [[]], [new Map()], [5]])(
  'withAlarms refuses %o as the state and as the times',
  (value) => {
    expect(() => withAlarms<Lot>(value as never, { mail: 0 })).toThrow('only a plain object can have alarms')
    expect(() => withAlarms<Lot>({}, value as never)).toThrow('such as { mail: 0 }')
  },
)

describe.each([
  ['undefined in an array', [undefined], 'use null'],
  ['a bigint', 1n, 'use a string or a number'],
])('a state with %s', (_name, price, remedy) => {
  it('fails only its own update', async () => {
    const { lots } = await scene.startServer()
    const results = await net.run(
      Promise.allSettled([lots.update('k', () => ({ price })), lots.update('k', () => ({ price: 1 }))]),
    )
    expect(results).toMatchObject([{ reason: invalid(remedy) }, { value: { price: 1 } }])
  })

  it('is accepted with load and save, but cannot be copied from there to a store', async () => {
    const { node, lots } = await scene.startServer()
    const oldLots = keyedState<Lot>(node, Lots, { load: () => undefined, save: () => true })
    const lot = await net.run(oldLots.update('k', () => ({ price })))
    await expect(net.run(lots.update('k', () => lot))).rejects.toMatchObject(invalid(remedy))
  })
})

it.each([
  ['a NUL character', 'a\0', 'encode the key'],
  ['half a surrogate pair', '\ud83d', 'encode the key'],
  ['1,025 bytes', `${'€'.repeat(341)}ab`, 'has 1025 bytes, but the limit is 1024; use a hash'],
])('refuses a key with %s before any query, but only with a store', async (_mistake, key, text) => {
  const { node, lots } = await scene.startServer()
  const results = await Promise.allSettled([lots.get(key), lots.update(key, fail), lots.delete(key)])
  expect(results).toMatchObject(Array(3).fill({ reason: invalid(text) }))
  expect(() => lots.watch(key)).toThrow(text)
  expect(lots.stats().loads).toBe(0)
  expect(await keyedState(node, Lots, { load: () => ({ state: 5, version: 1 }), save: fail }).get(key)).toBe(5)
})

it('accepts the empty key and a key of 1,024 bytes', async () => {
  const { lots } = await scene.startServer()
  for (const key of ['', '😀'.repeat(256)]) {
    await net.run(lots.update(key, () => ({})))
    expect(scene.row(key)?.json).toBe('{}')
  }
})

it.each<[string, unknown, string]>([
  ['is not a function', true, 'when must be a function'],
  ['returns a promise', async () => false, 'the result of when'],
])('delete refuses a condition that %s', async (_mistake, when, text) => {
  const { lots } = await scene.startServer()
  scene.write('k', {})
  await expect(net.run(lots.delete('k', when as never))).rejects.toMatchObject(invalid(text))
})

it.each([
  ['json', {}],
  ['version', '1'],
  ['shape', undefined],
  ['shape', -1],
])('refuses a loaded row whose %s is %o', async (field, value) => {
  const { lots } = await scene.startServer()
  scene.write('k', {}, { [field]: value })
  await expect(net.run(lots.get('k'))).rejects.toMatchObject(
    invalid(`invalid '${field}' of type ${typeof value}; return`),
  )
})

it.each<[unknown, string]>([
  [{ rows: [] }, 'must return an array'],
  [[{ key: 1, dueAt: 0, alarms: '{}' }], "invalid 'key'"],
  [[{ key: 'k', dueAt: '0', alarms: '{}' }], "invalid 'dueAt'"],
  [[{ key: 'k', dueAt: 0, alarms: null }], 'omit deleted rows'],
])('emits a fault if due returns %j', async (rows, text) => {
  scene.store.due = () => rows as never
  await scene.startServer({ alarms: { mail: removeMail } })
  await net.advance(1_500)
  expect(scene.faults).toMatchObject([{ reason: 'store-failed', cause: invalid(text) }])
})

it.each<[string, string, string, (text: string) => unknown]>([
  ['spreads JSON text into an object', 'INVALID_ARGUMENT', '{"a":"😀"}', (text) => ({ ...Object(text), b: 'x' })],
  ['spreads JSON text into an array', 'INVALID_ARGUMENT', '["😀"]', (text) => [...text, 1]],
  ['parses JSON text', 'ok', '["a","b"]', (text) => JSON.parse(text)],
  ['spreads other text', 'ok', '[draft]', (text) => [...text]],
  ['spreads the word null', 'ok', 'null', (text) => [...text]],
])('a change that %s gives %s with load and save, and succeeds with a store', async (_name, outcome, state, change) => {
  const { node, lots } = await scene.startServer()
  scene.write('k', {}, { json: JSON.stringify(state) })
  const oldLots = keyedState(node, Lots, { load: () => ({ state, version: 1 }), save: () => true })
  const updates = [oldLots.update('k', change as never), lots.update('k', change as never)]
  expect(await net.run(Promise.all(updates.map(outcomeOf)))).toEqual([outcome, 'ok'])
})
