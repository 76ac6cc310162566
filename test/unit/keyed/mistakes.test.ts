/** `shoal/keyed` answers each mistake of its user with the value and the remedy. Virtual time. */
import { runInNewContext } from 'node:vm'
import { beforeEach, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore } from '../../../src/keyed/index.ts'
import { append, KeyedScene, type List, Lists } from '../../support/add-ons/keyed-scene.ts'

let scene: KeyedScene
let net: KeyedScene['net']
beforeEach(() => {
  scene = new KeyedScene()
  net = scene.net
})

const circular: Record<string, unknown> = {}
circular['parent'] = circular

it.each<[string, object, string]>([
  ['a misspelt name', { maxage: 1 }, "Did you mean 'maxAge'?"],
  ['a duration as text', { maxAge: '2s' }, "maxAge must be 0 or more ms, or Infinity for no limit, got '2s'"],
  ['an empty queue', { maxQueued: 0 }, 'maxQueued must be a whole number from 1, got 0'],
])('refuses options with %s', async (_mistake, options, message) => {
  await expect(scene.startServer(options)).rejects.toThrow(message)
})

it('accepts an instance of a class with its own fields as the store', async () => {
  class ListStore {
    readonly #rows = memoryStore()
    load(key: string) {
      return this.#rows.load(key)
    }
    save(...args: Parameters<KeyedStore['save']>) {
      return this.#rows.save(...args)
    }
  }
  const lists = keyedState<List>(await net.node(), Lists, { store: new ListStore() })
  expect(await net.run(lists.update('k', append('a')))).toEqual(['a'])
})

it.each<[string, (node: ShoalNode) => ShoalNode]>([
  ['is frozen', (node) => Object.freeze(node) as ShoalNode],
  [
    'is a proxy that binds its methods',
    (node) =>
      new Proxy(node, {
        get: (own, name) => {
          const value = Reflect.get(own, name)
          return typeof value === 'function' ? value.bind(own) : value
        },
      }),
  ],
])('accepts a node that %s', async (_kind, wrap) => {
  const lists = keyedState<List>(wrap(await net.node()), Lists, { store: memoryStore() })
  expect(await net.run(lists.update('k', append('a')))).toEqual(['a'])
})

it('passes only existing keys to due, because a table may accept only UUIDs', async () => {
  const [node, rows] = [await net.node(), memoryStore()]
  const due = vi.fn(rows.due)
  const lots = keyedState<object>(node, Lists, { store: { ...rows, due } })
  await node.provide(Lists, { add: () => [], put: () => [], async *watch() {} })
  await net.run(lots.update('lamp', () => ({ $alarms: { close: node.clock.wallTime() + 3_600_000 } })))
  await net.advance(100_000)
  expect(new Set(due.mock.calls.map(([, , after]) => after?.key))).toEqual(new Set([undefined, 'lamp']))
})

it('refuses a wrong node, service, key or change', async () => {
  const { node, lists } = await scene.startServer()
  const options = { store: memoryStore() }
  expect(() => keyedState(Promise.resolve(node) as never, Lists, options)).toThrow('await createNode()')
  expect(() => keyedState(node, 'lists' as never, options)).toThrow("got 'lists'; pass the result of defineService()")
  await expect(lists.get(Number.NaN)).rejects.toThrow('key must be a string or a finite number, got NaN')
  await expect(lists.update('k', [] as never)).rejects.toThrow('change must be a function, got an array')
  expect(() => lists.watch(undefined as never)).toThrow('got undefined; pass the affinity key')
  expect(lists.stats().keys).toBe(0)
})

it.each<[string, (list: unknown[]) => unknown, string]>([
  ['mutates the state', (list) => list.push(1), 'not extensible'],
  ['returns nothing', () => {}, 'throw to reject the update, or store null'],
  ['is async', () => Promise.reject(new Error('unhandled')), 'must be synchronous'],
  ['stores a Date', () => [{ at: new Date() }], 'state.0.at is an instance of Date; convert it'],
  ['stores NaN', () => [{ balance: Number('ten') }], 'state.0.balance is NaN, which JSON stores as null'],
  ['divides by zero', () => [1 / 0], 'state.0 is Infinity'],
  ['stores a function', () => [1, () => {}], 'state.1 is a function'],
  ['stores a cycle', () => [circular], 'state.0.parent is a circular reference'],
])('a change that %s fails alone', async (_mistake, change, message) => {
  const { lists } = await scene.startServer()
  const updates = [append('a'), change as never, append('b')].map((each) => lists.update('k', each))
  const [, wrong] = await net.run(Promise.allSettled(updates))
  expect(wrong).toMatchObject({ reason: { message: expect.stringContaining(message) } })
  expect(scene.rows.get('k')?.state).toEqual(['a', 'b'])
})

it('a change that calls update fails, and stores nothing', async () => {
  const { lists } = await scene.startServer()
  const change = (): List => [void lists.update('other', append('a'))]
  await expect(net.run(lists.update('k', change))).rejects.toThrow('update was called inside a change')
  expect(lists.stats()).toMatchObject({ keys: 1, saves: 0 })
})

it.each<[string, object, string]>([
  ['the version is a string', { load: () => ({ state: [], version: '1' }) }, "invalid 'version' of type string"],
  ['save returns null', { save: () => null }, 'save returned null; return 1 or true'],
  ['save writes two rows', { save: () => 2 }, 'save returned 2'],
  ['save cannot insert', { save: () => 0n }, 'save must insert the row'],
  ['save never matches', { save: () => false, load: () => ({ state: [], version: 4 }) }, 'returned version 4 again'],
])('updates fail without a retry if %s', async (_mistake, options, message) => {
  const { lists } = await scene.startServer(options)
  const results = await net.run(Promise.allSettled(['a', 'b'].map((item) => lists.update('k', append(item)))))
  expect(results).toMatchObject(Array(2).fill({ reason: { message: expect.stringContaining(message) } }))
  expect(lists.stats().saves).toBeLessThanOrEqual(1)
})

it('a version that decreases fails once, so that a restored backup works', async () => {
  const { lists } = await scene.startServer()
  for (const item of ['a', 'b']) await net.run(lists.update('k', append(item)))
  scene.rows.set('k', { state: ['a'], version: 1 })
  await expect(net.run(lists.update('k', append('c')))).rejects.toThrow(
    /version 1 after version 2, so acknowledged saves are missing.* failed over or was restored.* next\.version/,
  )
  expect(await net.run(lists.update('k', append('c')))).toEqual(['a', 'c'])
})

it("freezes a copy of a caller's objects, and shares the parts that a change keeps", async () => {
  const { lists } = await scene.startServer()
  const tags = runInNewContext('({ new: true })')
  const item = Object.freeze({ ...JSON.parse('{"__proto__":1}'), tags, sameTags: tags })
  const [copy] = await net.run(lists.update('k', append(item)))
  expect(JSON.stringify(copy)).toBe(JSON.stringify(item))
  expect([Object.isFrozen(tags), Object.isFrozen((copy as typeof item).tags)]).toEqual([false, true])
  expect((await net.run(lists.update('k', append('b'))))[0]).toBe(copy)
})
