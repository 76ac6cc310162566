/** Publishers that share a busy consumer group, in virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let mailer: ShoalNode
let importer: ShoalNode
let web: ShoalNode
/** The publisher of each event whose handler has started. */
let started: string[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  mailer = await net.node({ name: 'mailer' })
  importer = await net.node({ name: 'importer' })
  web = await net.node({ name: 'web' })
  started = []
})
afterEach(() => net.close())

async function subscribe(maxInFlight: number, handlerMs: number): Promise<void> {
  const mail = (from: string): Promise<void> => {
    started.push(from)
    return net.sleep(handlerMs)
  }
  await mailer.subscribe('mail', mail, { group: 'mailer', retries: 3, maxInFlight })
  await net.settled()
}

function publish(node: ShoalNode, count: number): void {
  for (let n = 0; n < count; n++) void node.publish('mail', node.name)
}

it.each([1, 2])(
  'a single event gets the next free slot of %d, ahead of the backlog of another publisher',
  async (slots) => {
    await subscribe(slots, 730)
    publish(importer, 30)
    await net.advance(2_000)
    started = []
    publish(web, 1)
    await net.until(() => started.includes('web'))
    expect(started.indexOf('web')).toBeLessThan(slots)
  },
)

it.each([1, 6])('three publishers with backlogs get equal shares of %d slots, which stay in use', async (slots) => {
  await subscribe(slots, 330)
  publish(importer, 20 * slots)
  await net.advance(1_500)
  publish(web, 20 * slots)
  publish(mailer, 20 * slots)
  await net.advance(1_500)
  started = []
  await net.advance(5_100)
  for (const name of ['importer', 'web', 'mailer'])
    expect(started.filter((from) => from === name).length, name).toBeGreaterThanOrEqual(4 * slots)
  expect(started.length).toBeGreaterThanOrEqual(14 * slots)
})

it.each(['freeze', 'crash'] as const)('the %s of a waiting publisher does not block the slot', async (failure) => {
  await subscribe(1, 330)
  publish(importer, 10)
  await net.advance(100)
  publish(web, 1)
  await net.advance(100)
  net[failure](web)
  await net.advance(6_000)
  expect(started).toEqual(Array(10).fill('importer'))
})

it('a publisher stops waiting for a turn when its event is withdrawn', async () => {
  await subscribe(1, 10_000)
  publish(importer, 1)
  await net.advance(100)
  const published = web.publish('mail', 'web', { handled: ['mailer'], timeout: 500 }).catch(() => {})
  await net.advance(100)
  expect(mailer.inspect().rpc.handlers.inFlight).toBe(3) // The delivery, its handler and the request for a turn.
  await net.run(published)
  await net.advance(100)
  expect(mailer.inspect().rpc.handlers.inFlight).toBe(2)
})

it('a waiting publisher does not delay the leave of a subscriber', async () => {
  await subscribe(1, 500)
  publish(importer, 5)
  await net.advance(100)
  const startedAt = net.now()
  await net.run(mailer.leave({ drain: 30_000 }))
  expect(net.now() - startedAt).toBeLessThan(3_000)
})

it.each(['added', 'replaced', 'enlarged'])(
  'offers a busy group one event a second until a member is %s',
  async (change) => {
    await using network = createTestNetwork({ seed: 1, latencyMs: 1 })
    let offers = 0
    let running = 0
    const authorize = (): boolean => ++offers > 0
    const handle = (): Promise<void> => {
      running++
      return network.sleep(20_000)
    }
    const options = { group: 'mailer', retries: 1, maxInFlight: 10 }
    const [shop, busy, added] = [await network.node(), await network.node({ authorize }), await network.node()]
    for (const node of [shop, busy, added]) node.on('fault', () => {})
    const subscription = await busy.subscribe('order', handle, options)
    await network.settled()
    for (let n = 0; n < 30; n++) await network.run(shop.publish('order', n))
    await network.advance(1_200)
    offers = 0
    await network.advance(3_000)
    expect(offers).toBe(3)
    if (change === 'replaced') void subscription.stop()
    await (change === 'enlarged' ? busy : added).subscribe('order', handle, options)
    await network.advance(1_000)
    expect(running).toBe(20)
  },
)

it('keeps delivering to slow handlers while the authorize hook denies the first event of the queue', async () => {
  const guarded = await net.node({ authorize: ({ headers }) => headers['tenant'] !== 'suspended' })
  for (const node of [guarded, web]) node.on('fault', () => {})
  let handled = 0
  await guarded.subscribe('report', () => net.sleep(3_000).then(() => handled++), { group: 'reports', retries: 3 })
  await net.settled()
  for (let n = 0; n < 60; n++) {
    await net.run(web.publish('report', n, { headers: { tenant: n === 20 ? 'suspended' : 'active' } }))
    await net.advance(200)
  }
  await net.advance(10_000)
  expect(handled).toBe(59)
})
