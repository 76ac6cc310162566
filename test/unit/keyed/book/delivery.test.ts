/** How emitted events reach their required groups and the other subscribers. Virtual time. */

import { beforeEach, describe, expect, it } from 'vitest'
import { NODE_MODULE } from '../../../../src/base/names.ts'
import { type ContractEvent, currentCall } from '../../../../src/index.ts'
import type { KeyedStore } from '../../../../src/keyed/index.ts'
import type { NodeStats } from '../../../../src/node/diagnostics/node-stats.ts'
import { type Attempt, failHandler, OutboxScene, paid, type Server } from '../../../support/add-ons/outbox-scene.ts'

let scene: OutboxScene
let net: OutboxScene['net']
beforeEach(() => {
  scene = new OutboxScene()
  net = scene.net
})

function emitAll({ emit }: Server, key: string, values: readonly unknown[], event?: ContractEvent): Promise<unknown> {
  return net.run(Promise.all(values.map((value) => emit(key, value, event))))
}

describe('a required group', () => {
  it('gets its events in order and with their first IDs after every process has crashed in its absence', async () => {
    const first = await scene.startServer()
    const stock = await scene.subscribe('stock')
    await emitAll(first, 'a', [1, 2, 3], paid)
    await net.advance(100)
    expect(stock.handled).toEqual([1, 2, 3])
    for (const node of net.nodes()) net.crash(node)
    net.skipWallTime(30 * 86_400_000)
    await scene.startServer()
    const [mailer, newStock] = [await scene.subscribe('mailer'), await scene.subscribe('stock')]
    await net.until(() => scene.pending('a').length === 0)
    expect(mailer.attempts).toMatchObject(stock.attempts.map(({ id, data }) => ({ id, data })))
    expect(newStock.attempts).toEqual([])
  })

  it('gets the next event of a key only after the previous one, while other keys run beside it', async () => {
    const server = await scene.startServer()
    const { attempts } = await scene.subscribe('mailer', { handle: () => net.sleep(100) })
    const values = Array.from({ length: 30 }, (_, index) => index)
    await Promise.all([server.emit('b', 'other'), emitAll(server, 'a', values)])
    await net.advance(3_200)
    const own = attempts.filter(({ data }) => data !== 'other')
    expect(own.map(({ data }) => data)).toEqual(values)
    expect(Math.min(...own.slice(1).map(({ at }, index) => at - (own[index]?.at ?? 0)))).toBeGreaterThanOrEqual(100)
    expect(attempts.findIndex(({ data }) => data === 'other')).toBeLessThan(2)
  })

  it.each(['crashes', 'closes'])(
    'gets an event again with the same ID if its member %s in the handler',
    async (end) => {
      const { emit } = await scene.startServer()
      const first = await scene.subscribe('mailer', { handle: () => net.sleep(500) })
      await net.run(emit('a', 1))
      await net.until(() => first.attempts.length > 0)
      if (end === 'crashes') net.crash(first.node)
      else await net.run(first.node.close())
      const second = await scene.subscribe('mailer')
      await net.until(() => second.attempts.length > 0)
      expect(second.attempts).toMatchObject([{ id: first.attempts[0]?.id, retry: 1 }])
    },
  )

  it('gets an event again if its handler returns early because of its signal', async () => {
    const { emit } = await scene.startServer()
    const handle = ({ retry }: Attempt) => retry === 0 && net.sleep(200).then(() => currentCall()?.signal.aborted)
    const { attempts } = await scene.subscribe('mailer', { handle, timeout: 100 })
    await net.run(emit('a', 1))
    await net.advance(5_000)
    expect(attempts.map(({ retry }) => retry)).toEqual([0, 1])
  })

  it('gets each event once and in order if a new publisher discovers the group late', async () => {
    const far = await scene.startNode()
    const server = await scene.startServer()
    await scene.subscribe('stock', { node: server.node })
    await scene.subscribe(undefined, { node: server.node })
    net.partition([far])
    const received: unknown[] = []
    await far.subscribe('orders.*', (data) => received.push(data), { group: 'mailer', retries: 3 })
    await net.advance(100) // A new publisher keeps copies only for a subscription that is older than the event.
    await emitAll(server, 'a', [1, 2, 3], paid)
    await net.advance(1_500)
    net.heal()
    await net.until(() => scene.pending('a').length === 0)
    await net.advance(2_000)
    expect(received).toEqual([1, 2, 3])
    expect(server.node.inspect().events.lost).toBe(0)
  })

  it('gets the events that remain when a server shuts down only from the next owner, and in order', async () => {
    const server = await scene.startServer()
    const mailer = await scene.subscribe('mailer', { handle: () => net.sleep(300), retries: 3 })
    await emitAll(server, 'a', [1, 2, 3, 4])
    await net.advance(400)
    await net.run(server.node.shutdown())
    await net.advance(2_000)
    expect([mailer.handled, scene.pending('a').length]).toEqual([[1, 2], 2])
    await scene.startServer()
    await net.advance(3_000)
    expect(mailer.handled).toEqual([1, 2, 3, 4])
  })

  it('gets no further copy while the store cannot record that it has handled an event', async () => {
    let isReadOnly = false
    const save: KeyedStore['save'] = (...args) =>
      isReadOnly ? Promise.reject(new Error('full')) : scene.store.save(...args)
    const { orders, emit } = await scene.startServer({ store: { ...scene.store, save } })
    await net.run(Promise.all([emit('kept', 'kept'), emit('deleted', 'deleted'), orders.delete('deleted')]))
    isReadOnly = true
    const mailer = await scene.subscribe('mailer')
    await net.advance(20_000)
    expect(mailer.handled.toSorted()).toEqual(['deleted', 'kept'])
    isReadOnly = false
    await net.until(() => scene.pending('kept').length + scene.pending('deleted').length === 0)
  })

  it('does not wait behind an event from a clock that was ahead', async () => {
    const server = await scene.startServer()
    const at = Math.floor(server.node.clock.wallTime()) + 3_600_000
    await scene.write('a', [{ id: 'e1', name: 'orders.placed', groups: ['mailer'], at, data: 'AQ==' }])
    const mailer = await scene.subscribe('mailer')
    await net.run(server.emit('a', 2))
    await net.advance(2_000)
    expect(mailer.handled).toEqual([1, 2])
  })
})

describe('a handler that fails', () => {
  it('leaves the event to a member on another node', async () => {
    const { node, emit } = await scene.startServer()
    const local = await scene.subscribe('mailer', { node, handle: failHandler })
    const remote = await scene.subscribe('mailer')
    await net.run(emit('a', 1))
    await net.until(() => remote.handled.length > 0, { timeout: 300_000 })
    expect(local.attempts[0]?.retry).toBe(0)
  })

  it('is told the number of earlier attempts for each event, key and group', async () => {
    const server = await scene.startServer()
    const failures = new Map<unknown, number>([
      ['a2', 3],
      ['a3', 1],
      ['b1', 2],
    ])
    const counts = new Map<unknown, number>()
    const handle = ({ data }: { data: unknown }): void => {
      counts.set(data, (counts.get(data) ?? 0) + 1)
      if ((counts.get(data) ?? 0) <= (failures.get(data) ?? 0)) failHandler()
    }
    const [mailer, stock] = [await scene.subscribe('mailer', { handle }), await scene.subscribe('stock')]
    await Promise.all([server.emit('b', 'b1', paid), emitAll(server, 'a', ['a1', 'a2', 'a3'], paid)])
    await net.advance(15_000)
    const retries = mailer.attempts.map(({ data, retry }) => `${data}:${retry}`).sort()
    expect(retries).toEqual(['a1:0', 'a2:0', 'a2:1', 'a2:2', 'a2:3', 'a3:0', 'a3:1', 'b1:0', 'b1:1', 'b1:2'])
    expect(stock.attempts.map(({ retry }) => retry)).toEqual([0, 0, 0, 0])
  })

  it('is not told of the attempts that reached no handler', async () => {
    const { emit } = await scene.startServer()
    await scene.subscribe('mailer', { pattern: 'users.*' })
    await net.run(emit('a', 1))
    await net.advance(4_000)
    const { attempts } = await scene.subscribe('mailer')
    await net.until(() => attempts.length > 0)
    expect(attempts[0]?.retry).toBe(0)
  })
})

describe('the other subscribers', () => {
  it('get one copy at once, however often a required group needs the event', async () => {
    const { emit } = await scene.startServer()
    const mailer = await scene.subscribe('mailer', { handle: ({ retry }) => retry < 2 && failHandler() })
    const others = [await scene.subscribe(undefined), await scene.subscribe('search')]
    await net.run(emit('a', 1))
    await net.advance(50)
    for (const { handled } of others) expect(handled).toEqual([1])
    await net.run(emit('a', 2))
    await net.advance(15_000)
    expect(mailer.handled).toEqual([1, 2])
    for (const { handled } of others) expect(handled).toEqual([1, 2])
  })

  it('cause a fault if their copy cannot be sent', async () => {
    const { node, emit } = await scene.startServer({}, { useOutgoing: [() => Promise.reject(new Error('no token'))] })
    await scene.subscribe(undefined)
    await net.run(emit('a', 1))
    await net.advance(100)
    expect(scene.messages('not-delivered')).toEqual([expect.stringMatching(/'orders.placed'.*no token/)])
    expect(node.inspect().events.lost).toBe(1)
  })
})

describe('a waiting event', () => {
  it("causes a fault that names its group, and whose cause has its key, its ID and the handler's error", async () => {
    const { emit } = await scene.startServer()
    await scene.subscribe('mailer', { handle: failHandler })
    await net.run(emit('a', 1))
    await net.until(() => scene.faults.length > 0)
    expect(scene.faults[0]?.message).toContain("events wait for the group 'mailer'")
    expect(scene.faults[0]?.cause).toMatchObject({
      message: `the key is "a", and the ID of the event is '${scene.pending('a')[0]?.id}'`,
      cause: { message: expect.stringContaining('the mail server is down') },
    })
  })
})

it('the traffic of a node shows emitted events as edges from their service to each subscriber', async () => {
  const { node, emit } = await scene.startServer()
  await scene.subscribe('mailer', { handle: ({ retry }) => retry === 0 && failHandler() })
  await scene.subscribe('stock')
  const { node: cli } = await scene.subscribe(undefined)
  const options = { nodes: [node.name], timeout: Number.POSITIVE_INFINITY }
  const stats = cli.streamCb<NodeStats>(NODE_MODULE, 'figures', [5_000, { traffic: true }], options)
  const next = stats.next()
  await net.advance(100)
  await net.run(emit('a', 1, paid))
  const edges = (await net.run(next)).value?.traffic?.edges ?? []
  await net.run(stats.return())
  const lines = edges.map(
    ({ from, to, method, failed, count }) =>
      `${from.kind} ${from.name} > ${to.name || to.kind} ${method} ${failed}/${count}`,
  )
  expect(lines.sort()).toEqual([
    'service orders > mailer orders.paid 1/2',
    'service orders > process orders.paid 0/1',
    'service orders > stock orders.paid 0/1',
  ])
})
