/** The rows that `shoal/keyed` keeps in a store: their alarms, migrations and deletion. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { withAlarms } from '../../../../src/keyed/index.ts'
import { outcomeOf } from '../../../support/add-ons/keyed-scene.ts'
import { fail, KeyedStoreScene, type Lot, MAIL_DUE } from '../../../support/add-ons/keyed-store-scene.ts'

let scene: KeyedStoreScene
let net: KeyedStoreScene['net']
beforeEach(() => {
  scene = new KeyedStoreScene()
  net = scene.net
})

const DAY_MS = 86_400_000
const toCents = ({ price }: { price: number }): Lot => ({ price: price * 100 })

describe('a save', () => {
  it('stores JSON text under a string key, with all alarms and their earliest time, even without handlers', async () => {
    const { lots } = await scene.startServer()
    await net.run(lots.update(7, () => ({ price: 1, $alarms: { mail: 9e12, close: 5e12 + 0.5 } })))
    const alarms = '{"mail":9000000000000,"close":5000000000000.5}'
    expect(scene.row('7')).toEqual({
      json: `{"price":1,"$alarms":${alarms}}`,
      version: 1,
      shape: 0,
      dueAt: 5e12,
      alarms,
    })
  })

  it.each<[string, (lot?: Lot) => unknown, string | null]>([
    ['keeps the alarms if the change omits them', () => ({ price: 2 }), '{"mail":0}'],
    [
      'keeps the alarms that withAlarms does not name',
      (lot = {}) => withAlarms(lot, { close: 2e12 }),
      '{"mail":0,"close":2000000000000}',
    ],
    ['removes an alarm that is set to undefined', (lot = {}) => withAlarms(lot, { mail: undefined }), null],
    ['removes the alarms if the state becomes an array', () => [], null],
    ['removes the alarms if the state becomes null', () => null, null],
  ])('%s', async (_name, change, alarms) => {
    const { lots } = await scene.startServer()
    scene.write('k', MAIL_DUE)
    await net.run(lots.update('k', change as () => Lot))
    expect(scene.row('k')).toMatchObject({ version: 2, alarms, dueAt: alarms === null ? null : 0 })
  })
})

describe('migrations', () => {
  it('run from the shape of the row, keep omitted alarms, and are stored only with the next change', async () => {
    const { lots } = await scene.startServer({ migrations: [fail, toCents] })
    scene.write('k', { price: 2, ...MAIL_DUE }, { shape: 1 })
    expect(await net.run(lots.update('k', (lot = {}) => lot))).toEqual({ price: 200, ...MAIL_DUE })
    expect(scene.row('k')).toMatchObject({ version: 1, shape: 1 })
    await net.run(lots.update('k', (lot) => ({ ...lot })))
    expect(scene.row('k')).toMatchObject({ version: 2, shape: 2, json: '{"price":200,"$alarms":{"mail":0}}' })
  })

  it.each<[string, (old: Lot) => unknown, string]>([
    ['add an alarm', (old) => withAlarms(old, { close: 0 }), 'set alarms with update'],
    ['remove an alarm in place', (old) => Object.assign(old, { $alarms: {} }), 'set alarms with update'],
    ['return nothing', () => {}, 'return the state in its next shape'],
    ['return a promise', async () => fail(), 'return the state in its next shape'],
    ['return a Date', () => ({ price: new Date(0) }), 'state.price is an instance of Date'],
  ])('that %s make the key unavailable', async (_mistake, migration, text) => {
    const { lots } = await scene.startServer({ migrations: [migration as () => Lot] })
    scene.write('k', MAIL_DUE)
    await expect(net.run(lots.get('k'))).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining(text),
    })
  })
})

it.each([
  ['a newer shape', { shape: 1 }, /^newer-shape: .*deploy the newer release/],
  ['invalid JSON', { json: '{' }, /^store-failed: .*correct the row/],
])('a row with %s causes a fault, and allows only an unconditional delete', async (_name, columns, fault) => {
  const userCode = vi.fn()
  const { lots } = await scene.startServer({ alarms: { mail: userCode } })
  scene.write('k', MAIL_DUE, columns)
  for (const _cache of ['cold', 'warm']) {
    const work = [lots.get('k'), lots.watch('k').next(), lots.update('k', userCode), lots.delete('k', userCode)]
    expect(await net.run(Promise.all(work.map(outcomeOf)))).toEqual(Array(4).fill('UNAVAILABLE/no'))
  }
  await net.advance(3_000)
  expect(userCode).not.toHaveBeenCalled()
  expect(scene.faultLines()).toEqual([expect.stringMatching(fault)])
  expect(await net.run(lots.delete('k'))).toBe(true)
  expect(scene.row('k')).toMatchObject({ json: null, version: 2, alarms: null })
})

describe('delete', () => {
  it('reports whether it has erased a state, saves only then, and notifies feeds', async () => {
    const { lots } = await scene.startServer()
    scene.write('k', { price: 1 })
    const feed = lots.watch('k')
    await net.run(feed.next())
    const results = [lots.delete('missing'), lots.delete('k', () => false), lots.delete('k'), lots.delete('k', fail)]
    expect(await net.run(Promise.all(results))).toEqual([false, false, true, false])
    expect(lots.stats().saves).toBe(1)
    expect(await net.run(feed.next())).toEqual({ done: false, value: undefined })
  })

  it.each([
    [0, 1],
    [1, 0],
  ])('checks its condition against the store if the cached price %i has become %i', async (cached, price) => {
    const { lots } = await scene.startServer()
    await net.run(lots.update('k', () => ({ price: cached })))
    scene.write('k', { price })
    expect(await net.run(lots.delete('k', (lot) => lot.price === 0))).toBe(price === 0)
  })

  it('leaves a row that is purged a day later', async () => {
    const { node, lots } = await scene.startServer()
    scene.write('k', MAIL_DUE)
    const purgeAt = Math.ceil(node.clock.wallTime()) + DAY_MS
    await net.run(lots.delete('k'))
    scene.write('old', {}, { json: null, dueAt: purgeAt - DAY_MS })
    await net.advance(601_000)
    expect([scene.row('k')?.dueAt, scene.row('old')]).toEqual([purgeAt, undefined])
  })

  it.each([1, 2])(
    'does not let a cached deletion overwrite a key that was purged and has version %i again',
    async (version) => {
      const { lots } = await scene.startServer()
      scene.write('k', {})
      await net.run(lots.delete('k'))
      await scene.store.purge(Number.MAX_SAFE_INTEGER)
      scene.write('k', { price: 5 }, { version })
      expect(await net.run(lots.update('k', (lot) => ({ ...lot })))).toEqual({ price: 5 })
    },
  )
})

it('deeply freezes a loaded state, but not the objects that its migration has added', async () => {
  const own = new KeyedStoreScene()
  const defaults = { cents: 0 }
  own.write('old', {})
  own.write('new', { price: [{ cents: 1 }] }, { shape: 1 })
  const { lots } = await own.startServer({ migrations: [() => ({ price: [defaults] })] })
  const prices: unknown[] = []
  for (const key of ['old', 'new']) prices.push((await own.net.run(lots.get(key)))?.price)
  expect([...prices.flat(), defaults].map(Object.isFrozen)).toEqual([true, true, false])
})
