/** What `emit` saves and refuses, and the IDs of its events. Virtual time. */
import { beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type ContractEvent, defineService, event, type OutgoingMiddleware } from '../../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore, withAlarms } from '../../../../src/keyed/index.ts'
import { Orders, OutboxScene, paid, placed, type Server } from '../../../support/add-ons/outbox-scene.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

let scene: OutboxScene
let net: OutboxScene['net']
beforeEach(() => {
  scene = new OutboxScene()
  net = scene.net
})

function eventOf(input: z.ZodType, groups: string[] = ['mailer']): ContractEvent {
  return defineService('orders', { version: '1.0.0' }, { checked: event({ input, groups }) }).events.checked
}

function nested(levels: number): unknown {
  return levels === 0 ? 1 : [nested(levels - 1)]
}

const addToken: OutgoingMiddleware = (call, next) => {
  call.setHeader('token', 'token-secret')
  return next()
}

/** A store whose first save is replaced. */
function withFirstSave(first: KeyedStore['save']): KeyedStore {
  let saves = 0
  return { ...scene.store, save: (...args) => (saves++ === 0 ? first : scene.store.save)(...args) }
}

describe('an event and its change', () => {
  it('are saved in one row, and the row is plain again after the delivery', async () => {
    const { node, orders, emit } = await scene.startServer()
    const at = Math.floor(node.clock.wallTime())
    await net.run(emit('a', 7, paid))
    const groups = ['mailer', 'stock']
    const events = [{ id: expect.any(String), name: 'orders.paid', groups, at, data: 'Bw==' }]
    expect(JSON.parse(scene.row('a').json ?? '')).toEqual({ $shoal: { events, operations: [] }, count: 1 })
    expect(scene.row('a')).toMatchObject({ version: 1, shape: 10_000, dueAt: at })
    expect(JSON.parse(scene.row('a').alarms ?? '')).toEqual({ 'shoal:events:mailer': at, 'shoal:events:stock': at })
    expect(await net.run(orders.get('a', { maxAge: 0 }))).toEqual({ count: 1 })

    for (const group of groups) await scene.subscribe(group)
    await net.advance(2_000)
    expect(scene.row('a')).toMatchObject({ json: '{"count":1}', shape: 0, dueAt: null, alarms: null })
  })

  it('are both discarded if the change throws, while the other changes of that save are kept', async () => {
    const { orders, emit } = await scene.startServer()
    const subscribers = [await scene.subscribe('mailer'), await scene.subscribe(undefined)]
    const refused = (): never => {
      orders.emit(placed, 'refused')
      throw new Error('too low')
    }
    await net.run(Promise.allSettled([emit('a', 'first'), orders.update('a', refused), emit('a', 'last')]))
    await net.advance(2_000)
    for (const { handled } of subscribers) expect(handled).toEqual(['first', 'last'])
  })

  it('are both discarded if the store refuses the save', async () => {
    const store = { ...scene.store, save: () => Promise.reject(new Error('read-only')) }
    const { emit } = await scene.startServer({ store })
    const subscribers = [await scene.subscribe('mailer'), await scene.subscribe(undefined)]
    await net.run(rejection(emit('a', 1)))
    await net.advance(5_000)
    expect(subscribers.flatMap(({ attempts }) => attempts)).toEqual([])
  })

  it('are delivered once if the save commits and then throws', async () => {
    const store = withFirstSave((...args) => scene.store.save(...args) && Promise.reject(new Error('reset')))
    const { emit } = await scene.startServer({ store })
    const mailer = await scene.subscribe('mailer')
    expect(await net.run(rejection(emit('a', 1)))).toMatchObject({ executed: 'maybe' })
    await net.advance(5_000)
    expect(mailer.handled).toEqual([1])
  })

  it('are saved even if the change returns its argument', async () => {
    const { orders } = await scene.startServer()
    await net.run(orders.update('a', () => ({ count: 1 })))
    await net.run(orders.update('a', (order) => (orders.emit(placed, 1) ?? order) as never))
    expect(scene.pending('a')).toHaveLength(1)
  })

  it('are saved once by an alarm that checks isDue, although two instances run its handler', async () => {
    const start = async (delayMs: number): Promise<void> => {
      // The instances do not meet, so each of them owns the key.
      const node = await scene.startNode({ seeds: [] })
      const orders: Server['orders'] = keyedState(node, Orders, {
        store: scene.store,
        alarms: {
          async remind(_key, _order, { update, isDue }) {
            runs++
            await net.sleep(delayMs)
            await update((order) => {
              if (isDue(order)) orders.emit(placed, 'reminder')
              return withAlarms(order, { remind: undefined })
            })
          },
        },
      })
      await node.provide(Orders, {})
    }
    let runs = 0
    const alarms = '{"remind":0}'
    const row = { json: `{"count":1,"$alarms":${alarms}}`, version: 1, shape: 0, dueAt: 0, alarms }
    await scene.store.save('a', row, undefined)
    await Promise.all([start(3_000), start(4_000)])
    await net.advance(8_000)
    expect([runs, scene.pending('a').length]).toEqual([2, 1])
  })
})

describe('the ID of an event', () => {
  it.each<[string, KeyedStore['save']]>([
    ['a conflict', (key, row) => !scene.store.save(key, { ...row, json: '{"count":5}', shape: 0 }, undefined)],
    ['a failed save', () => Promise.reject(new Error('reset'))],
  ])('is the saved one for every subscriber if %s makes the change run twice', async (_name, firstSave) => {
    const { orders } = await scene.startServer({ store: withFirstSave(firstSave) })
    const subscribers = [await scene.subscribe('mailer'), await scene.subscribe(undefined)]
    let runs = 0
    // A failed save is repeated only if it has several changes.
    const other = orders.update('a', () => ({ count: 2 }))
    await net.run(Promise.all([other, orders.update('a', () => orders.emit(paid, ++runs) ?? { count: 1 })]))
    await net.advance(2_000)
    expect(runs).toBe(2)
    const saved = scene.pending('a').map(({ id }) => ({ id, data: 2 }))
    expect(saved).toHaveLength(1)
    for (const { attempts } of subscribers) expect(attempts).toMatchObject(saved)
  })

  it('differs between processes with one name and start time, and is the same for one seed', async () => {
    const firstId = async (seed: number): Promise<string | undefined> => {
      const other = new OutboxScene(seed)
      const { emit } = await other.startServer({}, { name: 'shop' })
      await other.net.run(emit('a', 1))
      return other.pending('a')[0]?.id
    }
    const id = await firstId(1)
    expect(await firstId(2)).not.toBe(id)
    expect(await firstId(1)).toBe(id)
  })

  it('is new after its key was deleted or restored, and in a second table', async () => {
    const { node, orders, emit } = await scene.startServer()
    const mailer = await scene.subscribe('mailer')
    const archive = keyedState<number>(node, Orders, { store: memoryStore() })
    await net.run(orders.update('a', () => ({ count: 0 })))
    const backup = scene.row('a')
    await net.run(Promise.all([emit('a', 1), archive.update('a', () => archive.emit(placed, 1) ?? 1)]))
    await net.advance(3_000)
    await scene.store.save('a', { ...backup, version: scene.row('a').version + 1 }, scene.row('a'))
    await net.run(emit('a', 1))
    await net.run(orders.delete('a'))
    await net.run(emit('a', 1))
    await net.advance(3_000)
    expect(new Set(mailer.attempts.map(({ id }) => id)).size).toBe(4)
  })
})

describe('the data of an event', () => {
  it('is transformed once, keeps its types, and ignores later changes of the object', async () => {
    const { emit } = await scene.startServer()
    const input = z.object({ cents: z.number().transform((euros) => euros * 100), rest: z.unknown() })
    const rest = { at: new Date(5), big: 2n ** 70n, tags: new Set(['x']) }
    await net.run(emit('a', { cents: 3, rest }, eventOf(input)))
    rest.tags.clear()
    const mailer = await scene.subscribe('mailer')
    await net.advance(2_000)
    expect(mailer.handled).toEqual([{ cents: 300, rest: { ...rest, tags: new Set(['x']) } }])
  })

  it('is delivered at the greatest depth that emit accepts', async () => {
    const { emit } = await scene.startServer()
    const mailer = await scene.subscribe('mailer')
    const results = await net.run(Promise.allSettled([62, 63, 64, 65].map((levels) => emit('a', nested(levels)))))
    await net.advance(2_000)
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected', 'rejected'])
    expect(mailer.handled).toEqual([nested(62), nested(63)])
  })

  it.each<[string, unknown, unknown, string]>([
    ['a name in place of an event', 'orders.placed', 1, 'pass an event such as'],
    ['an event without required groups', eventOf(z.number(), []), 1, 'has no required groups; list those'],
    ['data that the schema refuses', eventOf(z.number()), 'one', "'orders.checked' was not published"],
    ['an asynchronous schema', eventOf(z.number().refine(async () => true)), 1, 'a change must be synchronous'],
    ['data that cannot be sent', placed, { run() {} }, 'data.run'],
    ['data that alone exceeds the limit of a row', placed, new Uint8Array(800_000), 'emit a reference to the data'],
  ])('fails the update, and saves nothing, for %s', async (_name, emitted, data, message) => {
    const { emit } = await scene.startServer()
    const error = await net.run(rejection(emit('a', data, emitted as ContractEvent)))
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(message) })
    expect(scene.row('a')).toBeUndefined()
  })
})

describe('emit', () => {
  it('throws outside a change, and inside a change of another keyed state', async () => {
    const { node, orders } = await scene.startServer()
    const other = keyedState<number>(node, Orders, { store: memoryStore() })
    expect(() => orders.emit(placed, 1)).toThrow('outside a change of this keyed state')
    const error = await net.run(rejection(other.update('a', () => orders.emit(placed, 1) ?? 1)))
    expect(String(error)).toContain('outside a change of this keyed state')
  })

  it('throws for a store that cannot list its due rows', async () => {
    const { emit } = await scene.startServer({ store: { load: scene.store.load, save: scene.store.save } })
    expect(String(await net.run(rejection(emit('a', 1))))).toContain("give the store the method 'due'")
  })

  it('saves the trace and its own headers, but no other header of the call or of middleware', async () => {
    const { node, orders } = await scene.startServer({}, { useOutgoing: [addToken] })
    const place = () =>
      orders.update('a', () => orders.emit(placed, 1, { headers: { tenant: 'acme' } }) ?? { count: 1 })
    await node.provide('shop', { place })
    const traceparent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`
    await net.run(node.callCb('shop', 'place', [], { headers: { traceparent, 'x-api-key': 'key-secret' } }))
    expect(scene.row('a').json).not.toContain('secret')
    const { attempts } = await scene.subscribe('mailer')
    await net.advance(2_000)
    expect({ ...attempts[0]?.headers }).toEqual({ traceparent, tenant: 'acme', token: 'token-secret' })
  })

  it('continues the chain of events by which an endless loop is detected', async () => {
    const { node, emit } = await scene.startServer()
    const { attempts } = await scene.subscribe('mailer', { node, handle: () => attempts.length < 3 && emit('a', 1) })
    await net.run(emit('a', 1))
    await net.advance(2_000)
    expect(attempts.map(({ headers }) => headers?.['shoal-causes']?.split(' ')[0])).toEqual([undefined, '1', '2'])
  })
})

describe('a key at its limit of pending events', () => {
  it('has 1,000 events by default', async () => {
    const { orders, emit } = await scene.startServer()
    const emitMany = (): { count: number } => {
      for (let count = 0; count < 1_000; count++) orders.emit(placed, count)
      return { count: 1 }
    }
    await net.run(orders.update('a', emitMany))
    expect(await net.run(rejection(emit('a', 1)))).toMatchObject({ code: 'OVERLOADED' })
  })

  it.each<[string, number | undefined, number, unknown]>([
    ['maxEvents', 3, 3, 'small'],
    ['1 MiB', undefined, 2, 'x'.repeat(300_000)],
  ])('refuses only the changes that emit beyond %s, and recovers', async (_name, maxEvents, limit, data) => {
    const { orders, emit } = await scene.startServer({ maxEvents })
    await net.run(Promise.all(Array.from({ length: limit }, () => emit('a', data))))
    const error = await net.run(rejection(emit('a', data)))
    expect(error).toMatchObject({ code: 'OVERLOADED', executed: 'no' })
    expect(String(error)).toContain("check whether the group 'mailer' is absent")
    expect(await net.run(orders.update('a', (order) => ({ count: -(order?.count ?? 0) })))).toEqual({ count: -limit })
    await net.run(emit('b', data))

    const mailer = await scene.subscribe('mailer')
    await net.until(() => scene.pending('a').length + scene.pending('b').length === 0)
    expect(mailer.handled).toHaveLength(limit + 1)
    await net.run(emit('a', data))
  })

  it.each<[string, number | undefined, number, string]>([
    ['maxEvents', 3, 3, 'small'],
    ['1 MiB', undefined, 2, 'x'.repeat(300_000)],
  ])('lets a handler emit on its own key while that key is at %s', async (_name, maxEvents, limit, data) => {
    const { emit } = await scene.startServer({ maxEvents })
    await net.run(Promise.all(Array.from({ length: limit }, () => emit('a', data))))
    const refund = `${data} refund`
    const mailer = await scene.subscribe('mailer', { handle: (attempt) => attempt.data === data && emit('a', refund) })
    await net.advance(10_000)
    expect(mailer.handled.map((each) => each === refund)).toEqual([
      ...Array(limit).fill(false),
      ...Array(limit).fill(true),
    ])
  })
})

describe('delete', () => {
  it('erases the state, and keeps the pending events beyond the time at which deleted rows are purged', async () => {
    const { orders, emit } = await scene.startServer()
    await net.run(emit('a', 1))
    await net.run(orders.delete('a'))
    expect(scene.row('a').json).not.toContain('count')
    expect(scene.row('a').shape).toBe(19_999)
    await scene.store.purge(Number.MAX_SAFE_INTEGER)
    expect(await net.run(orders.get('a', { maxAge: 0 }))).toBeUndefined()
    const mailer = await scene.subscribe('mailer')
    await net.advance(2_000)
    expect(mailer.handled).toEqual([1])
    expect(scene.row('a')).toMatchObject({ json: null, shape: 0 })
  })

  it('saves the event of its condition only if the condition returns true', async () => {
    const { orders } = await scene.startServer()
    const mailer = await scene.subscribe('mailer')
    for (const key of ['kept', 'erased']) {
      await net.run(orders.update(key, () => ({ count: 1 })))
      await net.run(orders.delete(key, () => orders.emit(placed, key) ?? key === 'erased'))
    }
    await net.advance(2_000)
    expect(mailer.handled).toEqual(['erased'])
  })
})

describe('a row that another process has written', () => {
  const stored = { id: 'e1', name: 'orders.paid', groups: ['mailer', 'stock'], at: 1_735_689_600_000, data: 'Bw==' }

  it('is delivered with its ID and headers, and keeps the fields of an event that this release does not know', async () => {
    const later = { ...stored, headers: { tenant: 'acme' }, version: '4.0.0' }
    await scene.write('a', [later])
    await scene.startServer()
    const { attempts } = await scene.subscribe('mailer')
    await net.advance(3_000)
    expect(attempts).toMatchObject([{ id: 'e1', data: 7, headers: { tenant: 'acme' } }])
    expect(scene.pending('a')).toEqual([{ ...later, groups: ['stock'] }])
  })

  it('is reported and left unchanged if its events have lost their IDs', async () => {
    await scene.write(
      'a',
      [1, 2].map(() => ({ ...stored, id: undefined })),
    )
    await scene.startServer()
    const { attempts } = await scene.subscribe('mailer')
    await net.advance(3_000)
    expect([attempts, scene.row('a').version]).toEqual([[], 1])
    expect(scene.messages('store-failed')).toEqual([expect.stringContaining('correct the row')])
  })
})
