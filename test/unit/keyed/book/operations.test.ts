/** `updateOnce` on a key whose operations fit into its row: repeats, errors, limits and `delete`. Virtual time. */
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { defineService } from '../../../../src/index.ts'
import { keyedState, withAlarms } from '../../../../src/keyed/index.ts'
import {
  CHANGED,
  DAY_MS,
  EMPTY,
  type Server,
  tooLow,
  WalletScene,
  Wallets,
} from '../../../support/add-ons/wallet-scene.ts'

let scene: WalletScene
let net: WalletScene['net']
let server: Server
beforeEach(async () => {
  scene = new WalletScene()
  net = scene.net
  server = await scene.start()
})

const ONE = { id: 'a', input: 1 }
const eventsOf = (key: string): unknown[] => JSON.parse(scene.rows.get(key)?.json ?? '{}').$shoal?.events ?? []

/** Runs an operation that keeps the state, and has the given result. */
function answer(result: unknown, id = 'a', input: unknown = 1): Promise<unknown> {
  return scene.outcome(server.wallets.updateOnce('ann', { id, input }, (state = EMPTY) => ({ state, result })))
}

describe('a repeat', () => {
  it('gets the first result without a save, even on another node ten years later', async () => {
    expect([await net.run(server.add('ann', 'a', 5)), await net.run(server.add('ann', 'b', 2))]).toEqual([5, 7])
    net.crash(server.node)
    net.skipWallTime(3_650 * DAY_MS)
    const next = await scene.start()
    await net.advance(65_000)
    expect(await net.run(next.add('ann', 'a', 5))).toBe(5)
    expect(scene.rows.get('ann')).toMatchObject({ version: 2, dueAt: null })
  })

  it('is applied once if it arrives together with the first call, on the same node and on another', async () => {
    const other = await scene.start()
    const calls = [server, server, other, other].map(({ add }) => add('ann', 'a', 5))
    expect(await net.run(Promise.all(calls))).toEqual([5, 5, 5, 5])
    expect(scene.balanceOf('ann')).toBe(5)
  })

  it('is a new operation on another key, and if its ID differs only in half a surrogate pair', async () => {
    await net.run(Promise.all([server.add('ann', '\ud800'), server.add('ann', '\ud801'), server.add('bob', '\ud800')]))
    expect([scene.balanceOf('ann'), scene.balanceOf('bob')]).toEqual([2, 1])
  })

  it('gets its own copy of a result with dates, bigints and maps, as the first caller does', async () => {
    const result = { at: new Date(5), total: 2n ** 70n, items: new Map([['tea', undefined]]) }
    const [first, second] = [await answer(result), await answer('applied again')]
    expect([first, second]).toEqual([result, result])
    expect(new Set([result, first, second]).size).toBe(3)
  })

  it('emits no second event', async () => {
    const pay = () =>
      server.wallets.updateOnce('ann', ONE, (state = EMPTY) => ({ state, result: server.wallets.emit(CHANGED, 1) }))
    await net.run(pay().then(pay))
    expect(eventsOf('ann')).toHaveLength(1)
  })

  it('from another method fails with ID_REUSED, but work outside a call matches every method', async () => {
    const add = (id: string) => () => server.add('ann', id).catch(({ code }) => code)
    expect(await server.inMethod('pay', add('a'))).toBe(1)
    expect(await server.inMethod('refund', add('a'))).toBe('ID_REUSED')
    expect(await net.run(add('a')())).toBe(1)
    expect(await net.run(add('b')())).toBe(2)
    expect(await server.inMethod('refund', add('b'))).toBe(2)
  })
})

describe('the input of a repeat', () => {
  class Money {
    readonly currency = 'EUR'
    readonly #cents: number
    constructor(cents: number) {
      this.#cents = cents
    }
    get cents(): number {
      return this.#cents
    }
  }
  const circle: unknown[] = []
  circle.push(circle)

  it.each<[string, unknown, unknown]>([
    ['another order of its fields', { a: 1, b: { 2: 1, y: 2, x: 3 } }, { b: { x: 3, y: 2, 2: 1 }, a: 1 }],
    ['a further field that is undefined', { a: 1 }, { a: 1, note: undefined }],
    ['the text that another node sends for a class', { toJSON: () => '1.50' }, '1.50'],
    ['no prototype', { a: 1 }, Object.assign(Object.create(null), { a: 1 })],
  ])('matches with %s', async (_name, first, second) => {
    expect([await answer('first', 'a', first), await answer('second', 'a', second)]).toEqual(['first', 'first'])
  })

  it.each<[string, unknown, unknown]>([
    ['amount', { amount: 1 }, { amount: 2 }],
    ['type', 1, '1'],
    ['bigint', 2n ** 70n, 2n ** 70n + 1n],
    ['number that JSON lacks', Number.NaN, Number.POSITIVE_INFINITY],
    ['date', new Date(1), new Date(2)],
    ['map', new Map([['a', 1]]), new Map([['a', 2]])],
    ['set', new Set([1]), new Set([2])],
    ['buffer', Buffer.of(1), Buffer.of(2)],
    ['typed array', Float64Array.of(1), Float64Array.of(2)],
    ['field named __proto__', JSON.parse('{"__proto__":1}'), JSON.parse('{"__proto__":2}')],
  ])('fails with ID_REUSED for another %s', async (_name, first, second) => {
    expect([await answer('first', 'a', first), await answer('second', 'a', second)]).toEqual(['first', 'ID_REUSED'])
  })

  it('fails with ID_REUSED if only the beginning of its hash is equal, which a client could arrange', async () => {
    await answer('first')
    const json = scene.rows.get('ann')?.json ?? ''
    scene.write('ann', { json: json.replace(/\.[\w-]{14}"/, '.AAAAAAAAAAAAAA"') })
    expect(await answer('second')).toBe('ID_REUSED')
  })

  it('matches after a deploy has added toJSON to BigInt', async () => {
    await answer('first', 'a', { cents: 5n })
    onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'))
    Reflect.set(BigInt.prototype, 'toJSON', function (this: bigint) {
      return Number(this)
    })
    expect(await answer('second', 'a', { cents: 5n })).toBe('first')
  })

  it.each<[string, unknown]>([
    ['a private field beside a public field', { price: new Money(1) }],
    ['a DataView', new DataView(new ArrayBuffer(1))],
    ['a function', { amount: () => 1 }],
    ['a promise', Promise.resolve(1)],
    ['a circle', circle],
  ])('is refused if it has %s', async (_name, input) => {
    await expect(net.run(server.add('ann', 'a', 1, { input }))).rejects.toThrow('pass plain data')
    expect(scene.rows.size).toBe(0)
  })
})

describe('a typed error', () => {
  const reject = (error: Error) => (): Promise<unknown> =>
    server.wallets.updateOnce('ann', ONE, () => {
      server.wallets.emit(CHANGED, 1)
      throw error
    })

  it('stays the answer for its ID after a deposit, and creates neither a state nor an event', async () => {
    const expected = { code: 'TOO_LOW', data: { missing: 1 }, message: 'top up' }
    await expect(net.run(reject(tooLow({ missing: 1 }, 'top up'))())).rejects.toMatchObject(expected)
    expect([await net.run(server.wallets.get('ann')), eventsOf('ann')]).toEqual([undefined, []])
    await net.run(server.add('ann', 'deposit', 100))
    await expect(net.run(server.add('ann', 'a'))).rejects.toMatchObject(expected)
    expect(scene.balanceOf('ann')).toBe(100)
  })

  it('reaches every caller without the fields that its schema omits', async () => {
    const call = () =>
      server.inMethod('pay', reject(tooLow({ missing: 1, pin: 1234 }))).catch(({ remote }) => remote.data)
    expect([await call(), await call()]).toEqual([{ missing: 1 }, { missing: 1 }])
  })

  it('is refused if the contract of the keyed state does not list it', async () => {
    const Shared = defineService('shared', { version: '1.0.0', errors: { LOCKED: z.object({}) } }, {})
    await expect(net.run(reject(Shared.errors.LOCKED({}))())).rejects.toThrow("list it in the errors of 'wallets'")
    expect(scene.rows.size).toBe(0)
  })

  it('is repeated without its data by a release that no longer lists it', async () => {
    await scene.outcome(reject(tooLow({ missing: 1, pin: 1234 }))())
    const Later = defineService('wallets', { version: '2.0.0' }, {})
    const later = keyedState<number>(await net.node(), Later, { store: scene.store })
    const error = await net.run(later.updateOnce('ann', ONE, () => ({ state: 1, result: 1 })).catch((thrown) => thrown))
    expect({ ...error }).toEqual({ code: 'TOO_LOW' })
  })
})

describe('an operation that is not recorded, so that its ID can be tried again', () => {
  it.each<[string, () => unknown, string]>([
    ['throws an error that is not typed', () => JSON.parse('{'), 'JSON'],
    ['returns only the state', () => EMPTY, 'return { state, result }'],
    ['is asynchronous', async () => ({ state: EMPTY, result: 1 }), 'must be synchronous'],
    ['returns no state', () => ({ state: undefined, result: 1 }), 'returned undefined'],
    [
      'returns a state with a date',
      () => ({ state: { at: new Date() }, result: 1 }),
      'state.at is an instance of Date',
    ],
    ['returns a result that cannot be sent', () => ({ state: EMPTY, result: () => 1 }), 'was not saved'],
    ['returns a result above 1 KiB', () => ({ state: EMPTY, result: 'x'.repeat(1_030) }), 'over 1 KiB'],
  ])('is one whose change %s', async (_name, change, message) => {
    await expect(net.run(server.wallets.updateOnce('ann', ONE, change as never))).rejects.toThrow(message)
    expect(scene.rows.size).toBe(0)
    expect(await answer('x'.repeat(1_020))).toHaveLength(1_020)
  })
})

describe('the arguments', () => {
  it.each([
    undefined,
    null,
    '',
    'client:',
    'client:undefined',
    'client:null',
    'client-undefined',
    'undefined-pay',
    'null:pay',
    'pay-null',
    ':pay',
    7,
  ])('must not have the ID %o', async (id) => {
    expect(await scene.outcome(server.add('ann', id as string))).toBe('INVALID_ARGUMENT')
  })

  it.each(['0', 'YQ==', 'x-null-y', 'fe80::1'])('may have the ID %o', async (id) => {
    expect(await scene.outcome(server.add('ann', id))).toBe(1)
  })

  it.each(['worker-undefined', 'null-1', 'a:null:b', ':3000'])(
    'may have the ID of an event that the node %o has published',
    async (name) => {
      const { node, add } = await scene.start({}, { name })
      const { id } = await net.run(node.publish('paid', 1, { receipt: true }))
      expect(await scene.outcome(add('ann', id))).toBe(1)
    },
  )

  it('must not have a rememberFor below a minute', async () => {
    await expect(net.run(server.add('ann', 'a', 1, { rememberFor: 3_600 }))).rejects.toThrow(/rememberFor must be.*60/)
  })

  it('need a store with due', async () => {
    const { add } = await scene.start({ store: { due: undefined as never } })
    await expect(net.run(add('ann', 'a'))).rejects.toThrow("give the store the method 'due'")
  })
})

describe('a save whose reply is lost', () => {
  const lose = () => Promise.reject(new Error('the connection was reset'))

  it.each([true, false])('is applied once, and gives its result (committed: %s)', async (isCommitted) => {
    const save = vi.fn(scene.store.save).mockImplementationOnce((...args) => {
      if (isCommitted) void scene.store.save(...args)
      return lose()
    })
    const { add } = await scene.start({ store: { save } })
    expect([await net.run(add('ann', 'a', 5)), scene.balanceOf('ann')]).toEqual([5, 5])
  })

  it('fails with CONNECTION_LOST if the second try cannot load the row, because the first may have committed', async () => {
    const { load, save } = scene.store
    const { add } = await scene.start({
      store: { save: (...args) => save(...args) && lose(), load: (key) => (scene.rows.size > 0 ? lose() : load(key)) },
    })
    expect(await scene.outcome(add('ann', 'a'))).toBe('CONNECTION_LOST')
  })
})

describe('rememberFor', () => {
  it('keeps an ID until its time is over, and does not affect the other IDs of its key', async () => {
    const both = () =>
      net.run(Promise.all([server.add('ann', 'a', 1, { rememberFor: DAY_MS }), server.add('ann', 'b')]))
    await both()
    net.skipWallTime(DAY_MS - 100)
    expect(await both()).toEqual([1, 2])
    net.skipWallTime(1_100)
    expect(await both()).toEqual([3, 2])
  })

  it.each([undefined, 9e12])('leaves the row of a plain update, with the alarm %s', async (remind) => {
    await net.run(server.wallets.update('ann', () => withAlarms({ balance: 0 }, { remind })))
    await net.run(server.add('ann', 'a', 0, { rememberFor: 60_000 }))
    await net.run(server.wallets.update('bob', () => withAlarms({ balance: 0 }, { remind })))
    net.skipWallTime(61_000)
    await net.advance(31_000)
    expect(scene.rows.get('ann')).toEqual({ ...scene.rows.get('bob'), version: 3 })
  })
})

describe('delete', () => {
  it('erases the state but not the operations, so a repeat does not bring the state back', async () => {
    await net.run(server.add('ann', 'a', 5))
    expect(await net.run(server.wallets.delete('ann'))).toBe(true)
    net.skipWallTime(2 * DAY_MS)
    expect(await scene.store.purge(server.node.clock.wallTime())).toBe(0)
    expect(await net.run(server.add('ann', 'a', 5))).toBe(5)
    expect(await net.run(server.wallets.get('ann'))).toBeUndefined()
    expect(await net.run(server.wallets.delete('ann'))).toBe(false)
    expect(await net.run(server.add('ann', 'b'))).toBe(1)
  })

  it('leaves a row that can be purged once its operations have expired', async () => {
    await net.run(server.add('ann', 'a', 5, { rememberFor: 60_000 }).then(() => server.wallets.delete('ann')))
    net.skipWallTime(61_000)
    await net.advance(31_000)
    expect(await scene.store.purge(server.node.clock.wallTime() + DAY_MS + 1)).toBe(1)
  })

  it.each([true, false])('saves the event of its condition only if it erases the state (%s)', async (verdict) => {
    await net.run(server.add('ann', 'a'))
    const when = (): boolean => {
      server.wallets.emit(CHANGED, 'closed')
      return verdict
    }
    expect(await net.run(server.wallets.delete('ann', when))).toBe(verdict)
    expect(eventsOf('ann')).toHaveLength(Number(verdict))
  })

  it.each<[string, object, number]>([
    ['forgets the IDs of a row whose $shoal is missing', { json: '{"balance":5}' }, 1],
    ['forgets the IDs of a row in a newer format', { shape: 20_000 }, 1],
    ['keeps the IDs of a row with a newer state', { shape: 10_001 }, 0],
  ])('without a condition %s', async (_name, columns, balance) => {
    await net.run(server.add('ann', 'a'))
    scene.write('ann', columns)
    expect(await scene.outcome(server.add('ann', 'b'))).toBe('UNAVAILABLE')
    expect(await scene.outcome(server.wallets.delete('ann', () => true))).toBe('UNAVAILABLE')
    expect(await net.run(server.wallets.delete('ann'))).toBe(true)
    await net.run(server.add('ann', 'a'))
    expect(scene.balanceOf('ann') ?? 0).toBe(balance)
  })
})

it('shows the bookkeeping to no change, read or feed, and keeps it when a change replaces the state', async () => {
  const seen: unknown[] = []
  await net.run(server.add('ann', 'a', 5))
  const { wallets, add } = await scene.start()
  const feed = wallets.watch('ann')
  seen.push((await net.run(feed.next())).value, await net.run(wallets.get('ann')))
  await net.run(wallets.update('ann', (wallet) => ({ balance: seen.push(wallet) })))
  expect(seen).toEqual(Array(3).fill({ balance: 5 }))
  expect([await net.run(add('ann', 'a', 5)), scene.balanceOf('ann')]).toEqual([5, 3])
})

it.each([{ load() {}, save() {} }, { save() {} }])('refuses the former options %o, and gives the remedy', (options) => {
  expect(() => keyedState(server.node, Wallets, options as never)).toThrow(
    /adopt their table with postgresStore, or wrap both functions as a store; see the changelog of 3\.0\.0/,
  )
})
