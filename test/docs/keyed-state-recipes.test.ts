/** Runs the recipes of "State by key", and the recipe for unsaved state in "Load balancing". Virtual time. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.js'
import { defineService, isRpcError, method, stream } from '../../src/index.js'
import { keyedState, memoryStore, withAlarms } from '../../src/keyed/index.js'
import { append, KeyedScene, Lists } from '../support/add-ons/keyed-scene.js'
import { runRecipe } from '../support/docs/recipe.js'

const KEYS = Array.from({ length: 12 }, (_, index) => `room-${index}`)
const down = (): Promise<never> => Promise.reject(new Error('down'))

it('readers follow their keys through a join, a shutdown and a crash, and stop with their node', async () => {
  const follow = runRecipe('../reference/keyed-state', 'async function* follow', 'follow', { isRpcError })
  const scene = new KeyedScene()
  const { net } = scene
  const [web, first] = [await net.node(), await scene.startServer()]
  const latest: unknown[] = []
  const readers = KEYS.map(async (key, index) => {
    for await (const list of follow(web, () => web.stub(Lists).watch(key))) latest[index] = list?.at(-1)
  })
  const expectReadersToReceive = async (item: string): Promise<void> => {
    await net.settled()
    for (const key of KEYS) await net.run(web.stub(Lists).add(key, item))
    await net.advance(600)
    expect(latest).toEqual(KEYS.map(() => item))
  }
  await expectReadersToReceive('at the start')
  const [second] = [await scene.startServer(), await scene.startServer()]
  await expectReadersToReceive('after a join')
  await net.run(first.node.shutdown())
  await expectReadersToReceive('after a shutdown')
  net.crash(second.node)
  await expectReadersToReceive('after a crash')
  await net.run(Promise.all([web.close(), ...readers]))
})

it('a reader backs off while its instance is at maxFeeds, and gets the state once a feed is free', async () => {
  const reasons: string[] = []
  const scope = { isRpcError, console: { info: (reason: string) => reasons.push(reason) } }
  const follow = runRecipe('../reference/keyed-state', 'async function* follow', 'follow', scope)
  const scene = new KeyedScene()
  const { net } = scene
  const web = await net.node()
  await scene.startServer({ maxFeeds: 1 })
  scene.write('lamp', ['bid'])
  const otherFeed = web.stub(Lists).watch('vase')[Symbol.asyncIterator]()
  await net.run(otherFeed.next())
  const first = follow(web, () => web.stub(Lists).watch('lamp'))
    .next()
    .catch((error: unknown) => error)
  await net.advance(20_000)
  await net.run(otherFeed.return!())
  expect(await net.run(first)).toEqual({ done: false, value: ['bid'] })
  expect(reasons.length).toBeGreaterThan(1)
  expect(reasons.length).toBeLessThan(12)
})

it.each([
  ['the queue is full', { maxQueued: 1, save: () => new Promise<never>(() => {}) }, 'try again', 429],
  ['the load fails', { load: down }, 'try again', 503],
  ['the save fails', { save: down }, 'may have been saved', 502],
  ['the change throws', { load: () => ({ state: null as never, version: 1 }) }, 'rejected, or a bug', 500],
])('a caller and an HTTP client learn the outcome if %s', async (_cause, options, outcome, status) => {
  const outcomeOf = runRecipe('../reference/keyed-state', 'function outcomeOf', 'outcomeOf')
  const bid = runRecipe('../reference/keyed-state', 'const bid = ', 'bid', { method, z })
  const Auction = defineService('auction', { version: '1.0.0' }, { bid })
  const scene = new KeyedScene()
  const { net } = scene
  const { node, lists } = await scene.startServer(options)
  await node.provide(Auction, { bid: () => lists.update('lamp', append(1)) } as never)
  const web = await net.node()
  lists.update('lamp', append(0)).catch(() => {})
  expect(await net.run(web.stub(Lists).add('lamp', 1).catch(outcomeOf))).toBe(outcome)
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"price":1}' }
  const response = createGateway(web, [Auction]).fetch(new Request('http://localhost/lots/lamp/bids', init))
  expect((await net.run(response)).status).toBe(status)
})

it('the feed of the gateway omits private fields, and lets an EventSource reconnect after a drain', async () => {
  const watch = runRecipe('keyed-state', 'const watch = ', 'watch', { stream, z })
  const Auction = defineService('auction', { version: '1.0.0' }, { watch })
  const scene = new KeyedScene()
  const { net } = scene
  const { node, lists } = await scene.startServer()
  scene.write('lamp', { price: 5, $alarms: { close: 1 } } as never)
  const registration = await node.provide(Auction, { watch: () => lists.watch('lamp') } as never)
  const headers = { accept: 'text/event-stream', 'cache-control': 'no-cache', pragma: 'no-cache' }
  const request = new Request('http://localhost/lots/lamp/feed', { headers })
  const text = (await net.run(createGateway(await net.node(), [Auction]).fetch(request))).text()
  await net.run(registration.stop(), { timeout: 4_000 })
  expect(await net.run(text)).toMatch(/data: \{"price":5\}\n\nevent: error\ndata: /)
})

it('a payment that runs on two nodes is paid once, and a rejected payment stays rejected', async () => {
  const pay = runRecipe('../reference/keyed-state', 'type Wallet', 'pay')
  const scene = new KeyedScene()
  const servers = [await scene.startServer(), await scene.startServer()]
  const payOnBoth = (id: string) => scene.net.run(Promise.all(servers.map(({ lists }) => pay(lists, 'ada', id, 30))))
  expect(await payOnBoth('early')).toEqual([false, false])
  scene.write('ada', { ...scene.rows.get('ada')?.state, balance: 100 } as never)
  expect(await payOnBoth('early')).toEqual([false, false])
  expect(await payOnBoth('late')).toEqual([true, true])
  expect(scene.rows.get('ada')?.state).toMatchObject({ balance: 70 })
})

it('the recipe for unsaved state forgets the keys that move away and return', async () => {
  const { net } = new KeyedScene()
  const [Typing, provideTyping] = runRecipe('../reference/calls', 'const Typing', '[Typing, provideTyping]', {
    defineService,
    method,
  })
  const [first, second] = [await net.node(), await net.node()]
  await provideTyping(first)
  for (const key of KEYS) await net.run(first.callCb(Typing, 'set', [key, 'Ada']))
  await provideTyping(second)
  await net.settled()
  const expected = KEYS.map((key) => (first.getNodes(Typing, { key })[0] === first.name ? 'Ada' : undefined))
  expect(new Set(expected).size).toBe(2)
  await net.run(second.shutdown())
  expect(await net.run(Promise.all(KEYS.map((key) => first.callCb(Typing, 'get', [key]))))).toEqual(expected)
})

it('an alarm that publishes stays due until a subscriber has handled its event', async () => {
  const { net } = new KeyedScene()
  const Auction = defineService('auction', { version: '1.0.0' }, {})
  const logger = { debug() {}, info() {}, warn() {}, error() {} }
  const [node, mailer] = [await net.node({ logger }), await net.node({ logger })]
  const scope = { node, Auction, store: memoryStore(), keyedState, withAlarms }
  const lots = runRecipe('keyed-state', 'const lots = keyedState<Lot>(node, Auction, {\n  store,', 'lots', scope)
  await node.provide(Auction, {})
  await net.run(lots.update('lamp', () => withAlarms({ winner: 'ada' }, { sold: 0 })))
  await net.advance(10_000) // No subscriber runs yet.
  const events: unknown[] = []
  await net.run(
    mailer.subscribe(
      'lots.sold',
      (event) => {
        if (events.push(event) === 1) throw new Error('the mail server is down')
      },
      { group: 'mailer' },
    ),
  )
  await net.advance(120_000)
  expect(events).toEqual(Array(2).fill({ id: 'lamp', winner: 'ada' }))
  expect(await net.run(lots.get('lamp'))).toEqual({ winner: 'ada', $alarms: {} })
})
