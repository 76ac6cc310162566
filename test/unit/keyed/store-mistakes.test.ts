/** Each wrong option, time, key or row gets an error with the remedy. Virtual time. */
import { beforeEach, expect, it } from 'vitest'
import { withAlarms } from '../../../src/keyed/index.ts'
import { fail, KeyedStoreScene, type Lot, removeMail } from '../../support/add-ons/keyed-store-scene.ts'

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
  ['no store', { store: undefined }, 'postgresStore(url, table) or memoryStore()'],
  ['a pool as the store', { store: { query: fail } }, 'postgresStore(url, table) or memoryStore()'],
  ['the methods of a store', { load: fail, save: fail }, 'pass { store }'],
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

it.each([
  ['undefined in an array', [undefined], 'use null'],
  ['a bigint', 1n, 'use a string or a number'],
])('a state with %s fails only its own update', async (_name, price, remedy) => {
  const { lots } = await scene.startServer()
  const results = await net.run(
    Promise.allSettled([lots.update('k', () => ({ price })), lots.update('k', () => ({ price: 1 }))]),
  )
  expect(results).toMatchObject([{ reason: invalid(remedy) }, { value: { price: 1 } }])
})

it.each([
  ['a NUL character', 'a\0', 'encode the key'],
  ['half a surrogate pair', '\ud83d', 'encode the key'],
  ['1,025 bytes', `${'€'.repeat(341)}ab`, 'has 1025 bytes, but the limit is 1024; use a hash'],
])('refuses a key with %s before any query', async (_mistake, key, text) => {
  const { lots } = await scene.startServer()
  const results = await Promise.allSettled([lots.get(key), lots.update(key, fail), lots.delete(key)])
  expect(results).toMatchObject(Array(3).fill({ reason: invalid(text) }))
  expect(() => lots.watch(key)).toThrow(text)
  expect(lots.stats().loads).toBe(0)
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
