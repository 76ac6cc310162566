/**
 * Pub/sub events between nodes, in virtual time: who receives an event, how often, and what happens to undelivered
 * events.
 */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { currentCall, defineService, event, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

let net: TestNetwork
let a: ShoalNode
let b: ShoalNode
let c: ShoalNode
let received: string[]

beforeEach(async () => {
  net = createTestNetwork()
  a = await net.node({ name: 'a' })
  b = await net.node({ name: 'b' })
  c = await net.node({ name: 'c' })
  received = []
})
afterEach(() => net.close())

/** Returns a handler that logs each event under the given name. */
function logAs(name: string): (data: unknown) => void {
  return (data) => void received.push(`${name}:${String(data)}`)
}

function takeReceived(): string[] {
  return received.splice(0).sort()
}

describe('an event', () => {
  it('is delivered to every ungrouped subscriber and to one member of each group', async () => {
    await a.subscribe('order.placed', logAs('a'))
    await b.subscribe('order.*', logAs('b'))
    await b.subscribe('**', logAs('b2'))
    for (const [name, node] of Object.entries({ b, c }))
      await node.subscribe('order.*', logAs(`mail ${name}`), { group: 'mail' })
    await c.subscribe('order.**', logAs('stock c'), { group: 'stock' })
    await c.subscribe('user.*', logAs('never'))
    await net.settled()
    for (let n = 0; n < 20; n++) {
      expect(await net.run(a.publish('order.placed', n))).toBe(5)
      const now = takeReceived()
      expect(now.filter((each) => !each.startsWith('mail'))).toEqual([`a:${n}`, `b2:${n}`, `b:${n}`, `stock c:${n}`])
      expect(now.filter((each) => each.startsWith('mail'))).toHaveLength(1)
    }
  })

  it('goes to a local group member unless localFirst is false', async () => {
    for (const [name, node] of Object.entries({ a, b, c })) await node.subscribe('tick', logAs(name), { group: 'g' })
    await net.settled()
    for (let n = 0; n < 5; n++) await net.run(a.publish('tick'))
    expect(new Set(takeReceived())).toEqual(new Set(['a:undefined']))
    for (let n = 0; n < 50; n++) await net.run(a.publish('tick', '', { localFirst: false }))
    expect(new Set(takeReceived())).toEqual(new Set(['a:', 'b:', 'c:']))
  })

  it('reaches local subscribers whose subscribe() was not awaited, even if its data is validated first', async () => {
    const early = a.subscribe('tick', logAs('a'))
    expect(await a.publish('tick', 1)).toBe(1)
    expect(takeReceived()).toEqual(['a:1'])
    await early
    for (const node of [a, b]) {
      // Node b has not announced any subscription yet.
      const { tick } = defineService(node.name, { version: '1.0.0' }, { tick: event({ input: z.number() }) }).events
      const subscribed = node.subscribe(tick, logAs('first'))
      expect(await node.publish(tick, 2)).toBe(1)
      const further = node.subscribe(`${node.name}.*`, logAs('second'))
      expect(await node.publish(tick, 3)).toBe(2)
      expect(takeReceived()).toEqual(['first:2', 'first:3', 'second:3'])
      await Promise.all([subscribed, further])
    }
  })

  it('without subscribers makes publish() return 0 and is counted as unheard', async () => {
    expect(await a.publish('order.placed', 1)).toBe(0)
    expect(a.inspect().events).toMatchObject({ published: 1, unheard: 1, lost: 0 })
  })

  it('costs one call per node with matching subscribers, and none to other nodes', async () => {
    for (let n = 0; n < 5; n++) await b.subscribe('tick', logAs('b'), n < 2 ? {} : { group: `${n}` })
    await c.subscribe('tock', logAs('c'))
    await net.settled()
    expect(await net.run(a.publish('tick'))).toBe(5)
    expect([b, c].map((node) => node.inspect().rpc.handlers.served)).toEqual([5, 0])
    expect(a.inspect().rpc.calls.made).toBe(1)
  })

  it('waits one second for an unresponsive subscriber the first time, and not at all afterwards', async () => {
    for (const node of [b, c]) await node.subscribe('tick', logAs(node.name))
    await net.settled()
    await net.run(a.publish('tick', 0))
    net.cut(b, a)
    const startedAt = net.now()
    for (let n = 1; n < 4; n++) expect(await net.run(a.publish('tick', n))).toBe(1)
    expect(net.now() - startedAt).toBeLessThan(1_100)
    const { missed } = await net.run(a.publish('tick', 4, { receipt: true }))
    expect(missed).toEqual([{ node: 'b', group: undefined, why: 'it has not answered yet' }])
    net.heal()
    await net.advance(5_000)
    expect(await net.run(a.publish('tick', 5))).toBe(2)
  })

  it('with unserializable data reaches no subscriber, not even a local one', async () => {
    for (const node of [a, b]) await node.subscribe('tick', logAs(node.name))
    await net.settled()
    expect(await net.run(rejection(a.publish('tick', { run: () => {} })))).toMatchObject({ code: 'INVALID_ARGUMENT' })
    await net.advance(100)
    expect(takeReceived()).toEqual([])
  })

  it('is delivered even if the call that published it was cancelled', async () => {
    await c.subscribe('done', logAs('c'))
    const { signal, abort } = abortable()
    await b.provide('work', {
      run: async () => {
        await net.sleep(100)
        await b.publish('done', currentCall()?.signal.aborted)
      },
    })
    await net.settled()
    const failed = rejection(a.callCb('work', 'run', [], { signal }))
    await net.advance(50)
    abort()
    expect(await net.run(failed)).toMatchObject({ code: 'CANCELLED' })
    await net.advance(100)
    expect(takeReceived()).toEqual(['c:true'])
  })
})

function abortable(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController()
  return { signal: controller.signal, abort: () => controller.abort() }
}

describe('a handler', () => {
  it('receives the event name, the publisher and the headers, and has its own deadline', async () => {
    const seen: unknown[] = []
    const inspectCall = (data: unknown, name: string): void => {
      const call = currentCall()
      seen.push([data, name, call?.caller.node, call?.headers['tenant'], call?.remaining()])
    }
    await b.subscribe('order.*', inspectCall, { timeout: 60_000 })
    await net.settled()
    await net.run(a.publish('order.placed', { id: 1 }, { headers: { tenant: 't1' }, timeout: 1_000 }))
    expect(seen).toEqual([[{ id: 1 }, 'order.placed', 'a', 't1', 60_000]])
  })

  it('is not awaited by publish(), and its signal is aborted at its deadline', async () => {
    let ended: unknown
    await b.subscribe(
      'slow',
      async () => {
        const { signal } = currentCall() as { signal: AbortSignal }
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
        ended = net.now()
      },
      { timeout: 5_000 },
    )
    await net.settled()
    const startedAt = net.now()
    expect(await net.run(a.publish('slow'))).toBe(1)
    expect(net.now()).toBe(startedAt)
    await net.advance(5_100)
    expect(ended).toBeGreaterThanOrEqual(startedAt + 5_000)
    expect(ended).toBeLessThan(startedAt + 5_100)
  })

  it('that fails causes a fault on its own node and does not affect other subscribers', async () => {
    const faults: string[] = []
    b.on('fault', ({ message }) => faults.push(message))
    await b.subscribe('tick', () => Promise.reject(new Error('no luck')))
    await b.subscribe('tick', logAs('b'))
    await net.settled()
    expect(await net.run(a.publish('tick', 1))).toBe(2)
    expect(takeReceived()).toEqual(['b:1'])
    expect(faults).toEqual(["shoal.events.tick on 'b' failed: no luck"])
  })

  it('runs inside the middleware of its node', async () => {
    const seen: string[] = []
    const d = await net.node({
      name: 'd',
      use: [
        ({ service, method }, next) => {
          seen.push(`${service} ${method}`)
          return next()
        },
      ],
      authorize: ({ method }) => method === 'deliver',
    })
    await d.subscribe('order.*', logAs('d'))
    await net.settled()
    expect(await net.run(a.publish('order.placed', 1))).toBe(1)
    expect(seen).toEqual(['shoal.events order.*'])
    expect(takeReceived()).toEqual(['d:1'])
  })
})

describe('a member of a group', () => {
  it('at its concurrency limit passes events to another member without delaying the publisher', async () => {
    const slow = (): Promise<void> => {
      received.push('slow')
      return net.sleep(10_000)
    }
    await b.subscribe('tick', slow, { group: 'g', maxInFlight: 1 })
    await b.subscribe('tick', logAs('b'))
    await c.subscribe('tick', logAs('c'), { group: 'g', maxInFlight: 1 })
    await net.settled()
    const startedAt = net.now()
    for (let n = 0; n < 20; n++) expect(await net.run(a.publish('tick', n))).toBe(2)
    expect(net.now()).toBe(startedAt)
    const now = takeReceived()
    expect(now.filter((each) => each === 'slow')).toHaveLength(1)
    expect(now.filter((each) => each.startsWith('c:'))).toHaveLength(19)
    expect(b.inspect().events.refused).toBeGreaterThan(0)
  })

  it('on a leaving node finishes its running handlers, while new events go to other members', async () => {
    const work = async (): Promise<void> => {
      await net.sleep(1_000)
      received.push('b is done')
    }
    await b.subscribe('tick', work, { group: 'g' })
    await net.settled()
    await net.run(a.publish('tick'))
    await c.subscribe('tick', logAs('c'), { group: 'g' })
    await net.settled()
    const left = b.leave()
    expect(takeReceived()).toEqual([])
    for (let n = 0; n < 5; n++) expect(await net.run(a.publish('tick', n))).toBe(1)
    expect(takeReceived()).toEqual(['c:0', 'c:1', 'c:2', 'c:3', 'c:4'])
    await net.run(left)
    expect(takeReceived()).toEqual(['b is done'])
  })

  it('that may have received an event before crashing causes no redelivery, and the event counts as lost', async () => {
    await b.subscribe('tick', logAs('b'), { group: 'g' })
    await net.settled()
    await net.run(a.publish('tick', 1))
    await c.subscribe('tick', logAs('c'), { group: 'g' })
    await net.settled()
    net.partition([a], [b, c])
    const reached = a.publish('tick', 2)
    await net.advance(10)
    net.crash(b)
    net.crash(c)
    expect(await net.run(reached)).toBe(0)
    await net.advance(30_000)
    expect(takeReceived()).toEqual(['b:1'])
    expect(a.inspect().events).toMatchObject({ published: 2, unheard: 1, lost: 1 })
  })
})

describe('a subscription', () => {
  it('resolves stop() once its running handlers have finished', async () => {
    const subscription = await b.subscribe('tick', () => net.sleep(1_000))
    await b.subscribe('tick', logAs('b'))
    await net.settled()
    expect(await net.run(a.publish('tick', 1))).toBe(2)
    const startedAt = net.now()
    await net.run(subscription.stop())
    expect(net.now()).toBe(startedAt + 1_000)
    await net.settled()
    expect(await net.run(a.publish('tick', 2))).toBe(1)
    expect(takeReceived()).toEqual(['b:1', 'b:2'])
    await subscription.stop()
  })

  it('can be stopped by its own handler without a deadlock', async () => {
    const subscription = await b.subscribe('tick', async (n) => {
      await subscription.stop()
      received.push(`b went on:${n}`)
    })
    await net.settled()
    await net.run(a.publish('tick', 1))
    await net.advance(100)
    expect(takeReceived()).toEqual(['b went on:1'])
    expect(await net.run(a.publish('tick', 2))).toBe(0)
  })

  it.each([0, 500])(
    'is known to nodes that are called next, directly or indirectly, with %d other subscriptions',
    async (others) => {
      await Promise.all(Array.from({ length: others }, (_, n) => a.subscribe(`customer.${n}.**`, logAs('never'))))
      await b.provide('jobs', { start: (id: number) => b.callCb('work', 'run', [id]) })
      await c.provide('work', { run: (id: number) => c.publish(`job.${id}.progress`, 0) })
      await net.settled()
      net.setLatency(5, 20)
      for (let id = 0; id < 10; id++) {
        await net.run(a.subscribe(`job.${id}.progress`, logAs(`${id}`)))
        expect(await net.run(a.callCb('jobs', 'start', [id]))).toBe(1)
      }
    },
  )

  it('is known to the node that is called next if its large list takes over a second to arrive', async () => {
    await Promise.all(Array.from({ length: 500 }, (_, n) => a.subscribe(`customer.${n}.**`, logAs('never'))))
    await b.provide('jobs', { start: () => b.publish('job.started', 1) })
    await net.settled()
    expect(await net.run(a.callCb('jobs', 'start', []))).toBe(0)
    net.setLatency(250)
    await net.run(a.subscribe('job.started', logAs('a')))
    await net.run(a.callCb('jobs', 'start', []))
    await net.advance(2_000)
    expect(takeReceived()).toEqual(['a:1'])
  })

  it.each([
    { subscriber: 'a', callTimeout: 30_000, timeout: 30_000, waitMs: 3_000 },
    { subscriber: 'a', callTimeout: 2_000, timeout: 30_000, waitMs: 1_000 },
    { subscriber: 'a', callTimeout: 30_000, timeout: 6_000, waitMs: 2_000 },
    { subscriber: 'unknown', callTimeout: 30_000, timeout: 30_000, waitMs: 1_000 },
  ])('that never arrives delays only one publish: %o', async ({ subscriber, callTimeout, timeout, waitMs }) => {
    await a.subscribe('tick', logAs('a'))
    await b.provide('jobs', {
      async start() {
        const startedAt = net.now()
        await b.publish('job.started', 1, { timeout })
        return Math.round(net.now() - startedAt)
      },
    })
    await net.settled()
    const options = { headers: { 'shoal-subscribers': `9000000000000000 ${subscriber}` }, timeout: callTimeout }
    expect(await net.run(c.callCb('jobs', 'start', [], options))).toBe(waitMs)
    expect(await net.run(c.callCb('jobs', 'start', [], options))).toBe(0)
  })

  it('is known to a new node before its first publish, even if the subscription list is large', async () => {
    for (let n = 0; n < 500; n++) void a.subscribe(`customer.${n}.**`, logAs(`${n}`))
    await net.settled()
    for (const name of ['d', 'e', 'f']) {
      const node = await net.node({ name })
      expect(await net.run(node.publish('customer.7.renamed', name))).toBe(1)
    }
  })

  it('can be stopped after its node has left or closed, even if a handler hangs', async () => {
    const hanging = await b.subscribe('tick', () => new Promise(() => {}), { timeout: 3_600_000 })
    const idle = await b.subscribe('tock', logAs('b'))
    await net.settled()
    await net.run(a.publish('tick'))
    const stopped = hanging.stop()
    await net.run(b.leave({ drain: 100 }))
    await net.run(idle.stop())
    await net.run(b.close())
    await net.run(Promise.all([stopped, hanging.stop(), idle.stop()]))
    await expect(b.publish('tock')).rejects.toMatchObject({ code: 'CLOSED' })
  })

  it('is announced in one batch with the others of the same tick', async () => {
    const before = b.inspect().registry.rev
    const many = Array.from({ length: 1_000 }, (_, n) => b.subscribe(`user.${n}.*`, logAs(`${n}`)))
    await net.run(Promise.all(many))
    expect(b.inspect().registry.rev - before).toBeLessThanOrEqual(2)
    await net.settled()
    expect(await net.run(a.publish('user.7.renamed', 'x'))).toBe(1)
    expect(takeReceived()).toEqual(['7:x'])
    await b.subscribe('user.new', logAs('new'))
    // The previous list stays in effect until the new one has arrived.
    expect(await net.run(a.publish('user.8.renamed', 'x'))).toBe(1)
  })

  it('ends when its node leaves, and can be created again after rejoining', async () => {
    await b.subscribe('tick', logAs('before'))
    await net.settled()
    await net.run(b.leave())
    expect(await rejection(b.subscribe('tick', logAs('left')))).toMatchObject({ code: 'CLOSED' })
    await net.run(b.join([a.address]))
    await b.subscribe('tick', logAs('after'))
    await net.settled()
    expect(await net.run(a.publish('tick', 1))).toBe(1)
    expect(takeReceived()).toEqual(['after:1'])
  })

  it('is required before the built-in events service is registered', async () => {
    await net.settled()
    await net.run(a.publish('tick'))
    expect([a, b].map((node) => node.getServices().seen)).toEqual([[], []])
  })

  it('that is malformed is skipped and counted by publishers', async () => {
    await b.provide('shoal.events', { deliver: () => 'what?' }, { meta: { events: [['tick', ''], ['a..b', ''], 7] } })
    await net.settled()
    expect(await net.run(a.publish('tick'))).toBe(0)
    expect(a.inspect().events).toMatchObject({ malformed: 2, lost: 1 })
  })
})

describe('a delivery without an event ID', () => {
  it('is refused, and starts no handler', async () => {
    const ids: string[] = []
    await b.subscribe('tick', (_data, _event, { id }) => ids.push(id), { group: 'g', retries: 3 })
    await net.settled()
    const delivered = a.callCb('shoal.events', 'deliver', ['tick', 1, ['g']], { nodes: ['b'] })
    await expect(net.run(delivered)).rejects.toMatchObject({ remote: { code: 'INVALID_ARGUMENT' } })
    expect(ids).toEqual([])
  })
})

describe('an event of a contract', () => {
  const Orders = defineService(
    'orders',
    { version: '1.0.0' },
    { paid: event({ input: z.object({ id: z.string(), at: z.coerce.date<string>() }) }) },
  )

  it('is prefixed with its service name, and its data is validated by the publisher', async () => {
    expect(Orders.events.paid.name).toBe('orders.paid')
    expect(Object.keys(Orders.methods)).toEqual([])
    const seen: unknown[] = []
    await b.subscribe(Orders.events.paid, ({ at }, name) => seen.push([at, name]))
    await net.settled()
    expect(await net.run(a.publish(Orders.events.paid, { id: '1', at: '2030-01-01' }))).toBe(1)
    expect(seen).toEqual([[new Date('2030-01-01'), 'orders.paid']])
    const one = await c.subscribe(Orders, { paid: ({ id }, name) => seen.push([id, name]) }, { group: 'c' })
    await net.settled()
    expect(await net.run(a.publish(Orders.events.paid, { id: '2', at: '2030-01-01' }))).toBe(2)
    expect(seen).toContainEqual(['2', 'orders.paid'])
    await net.run(one.stop())
    const wrong = { id: 1 } as never
    expect(await rejection(a.publish(Orders.events.paid, wrong))).toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringMatching(/^'orders.paid' was not published: data\.id: /),
    })
  })
})

describe('invalid use of the events API', () => {
  it.each<[string, (node: ShoalNode) => unknown, string]>([
    [
      'the option queue',
      (node) => node.subscribe('a', () => {}, { queue: 'q' } as object),
      "unknown option of subscribe: 'queue'",
    ],
    [
      'options in place of the handler',
      (node) => node.subscribe('a', { group: 'q' } as never),
      "call subscribe('a', (data, event) => {}, ",
    ],
    [
      'an event that the contract does not have',
      (node) =>
        node.subscribe(defineService('o', { version: '1.0.0' }, { paid: event() }), { payed: () => {} } as never),
      'the events of the contract are: paid',
    ],
    ['a NATS wildcard', (node) => node.subscribe('order.>', () => {}), 'must use the wildcard ** instead of >'],
    ['publishing a pattern', (node) => node.publish('order.*'), 'only subscribers can use *'],
    ['several data arguments', (node) => node.publish('a', 1, 2 as never), 'options of publish must be an object'],
    ['unserializable data', (node) => node.publish('b', () => {}), 'function'],
  ])('rejects %s with a message that explains the fix', async (_what, act, message) => {
    await b.subscribe('b', logAs('b'))
    await net.settled()
    expect(await net.run(rejection(act(a) as Promise<unknown>))).toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining(message),
    })
  })
})
