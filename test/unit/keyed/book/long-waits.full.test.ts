/** Emitted events whose group is absent, slow or broken for a long time. Virtual time. */
import { beforeEach, expect, it } from 'vitest'
import { type ContractEvent, defineService } from '../../../../src/index.ts'
import { keyedState } from '../../../../src/keyed/index.ts'
import { failHandler, OutboxScene, paid, type Server } from '../../../support/add-ons/outbox-scene.ts'

let scene: OutboxScene
let net: OutboxScene['net']
beforeEach(() => {
  scene = new OutboxScene()
  net = scene.net
})

function emitAll({ emit }: Server, key: string, values: readonly unknown[], event?: ContractEvent): Promise<unknown> {
  return net.run(Promise.all(values.map((value) => emit(key, value, event))))
}

it('a required group may take as long as its own timeout allows, and the fault for that delay names the group', async () => {
  const server = await scene.startServer()
  const mailer = await scene.subscribe('mailer', { handle: () => net.sleep(40_000), timeout: 60_000 })
  await emitAll(server, 'a', [1, 2])
  await net.advance(82_000)
  expect([mailer.attempts.length, mailer.handled, scene.pending('a')]).toEqual([2, [1, 2], []])
  expect(scene.messages('alarm-failed')[0]).toContain("events wait for the group 'mailer', whose handler is slow")
  expect(scene.faults.map(String).join()).not.toContain('signal')
})

it('a required group is served at once when it returns, and its keys are not loaded while it is away', async () => {
  const { orders, emit } = await scene.startServer()
  const first = await scene.subscribe('mailer')
  await net.run(first.node.shutdown())
  await net.run(emit('a', 1))
  const { loads } = orders.stats()
  await net.advance(40_000)
  expect(orders.stats().loads).toBe(loads)
  const mailer = await scene.subscribe('mailer')
  await net.advance(1_100)
  expect(mailer.handled).toEqual([1])
})

it('a required group can discard its backlog after the contract has retired the group', async () => {
  const server = await scene.startServer()
  await net.run(server.emit('a', 1))
  await net.run(server.node.shutdown())
  const [node, Retired] = [await scene.startNode(), defineService('orders', { version: '1.1.0' }, {})]
  keyedState(node, Retired, { store: scene.store })
  await node.provide(Retired, {})
  await scene.subscribe('mailer')
  await net.advance(32_000)
  expect(scene.row('a')).toMatchObject({ json: '{"count":1}', shape: 0 })
})

it('a handler that fails blocks only its key and group, is tried every 30 s beyond its retries, and loses nothing', async () => {
  const server = await scene.startServer()
  server.node.onDeadLetter(() => expect.unreachable())
  let isRepaired = false
  const handle = ({ data }: { data: unknown }) => data === 2 && !isRepaired && failHandler()
  const [mailer, stock] = [await scene.subscribe('mailer', { handle, retries: 2 }), await scene.subscribe('stock')]
  await emitAll(server, 'a', [1, 2, 3], paid)
  await net.run(server.emit('b', 'other'))
  await net.advance(100_000)
  expect(mailer.handled).toEqual([1, 'other'])
  expect(stock.handled.toSorted()).toEqual([1, 2, 3, 'other'])
  const [before = 0, last = 0] = mailer.attempts.slice(-2).map(({ at }) => at)
  expect(last - before).toBeGreaterThanOrEqual(30_000)
  expect(last - before).toBeLessThan(31_500)
  isRepaired = true
  await net.advance(31_500)
  expect(mailer.handled).toEqual([1, 'other', 2, 3])
  expect(server.node.inspect().events).toMatchObject({ held: 0, lost: 0 })
})

it.each<[string, () => unknown, string]>([
  ['is absent', () => {}, 'which has no member; start one'],
  ['fails', () => scene.subscribe('mailer', { handle: failHandler }), "which fails to handle 'orders.placed'"],
  [
    'subscribes only to other events',
    () => scene.subscribe('mailer', { pattern: 'users.*' }),
    "in which no member accepts 'orders.placed'",
  ],
])('a waiting event causes faults that name the group, and not the key, if the group %s', async (_name, start, why) => {
  const { node, emit } = await scene.startServer()
  await start()
  await net.run(emit('secret-key', 1))
  await net.advance(5_000)
  expect(scene.faults).toEqual([])
  await net.advance(60_000)
  expect(scene.messages('alarm-failed')[0]).toContain(`events wait for the group 'mailer', ${why}`)
  expect(scene.messages('alarm-overdue')).toEqual([expect.stringMatching(/mailer.*consumer group/)])
  expect(scene.faults.map(String).join()).not.toMatch(/secret-key|signal/)
  expect(node.metrics()).toMatch(/^shoal_keyed_due_age_seconds\{.*"shoal:events:mailer".*\} 6\d/m)
})
