/** Streams that wait for a slot and ordinary calls do not block each other. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { currentCall } from '../../../../src/index.ts'
import { resolveRpcLimits } from '../../../../src/rpc/wire/limits.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { itInFullSuite } from '../../../support/suite-size.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
})
afterEach(() => net.close())

async function* oneItem() {
  yield 'item'
}

async function start(maxInFlight: number) {
  const [web, shop] = [await net.node(), await net.node()]
  async function* watch() {
    yield 'item'
    await new Promise((resolve) => currentCall()?.signal.addEventListener('abort', resolve))
  }
  await shop.provide('shop', { save: () => net.sleep(10), watch }, { maxInFlight })
  await net.settled()
  return web
}

itInFullSuite(
  'answers calls while result streams and argument streams wait for the stream limit of the connection',
  async () => {
    const web = await start(10_000)
    const watch = () => web.streamCb('shop', 'watch', [], { timeout: Number.POSITIVE_INFINITY })
    const open = Array.from({ length: resolveRpcLimits({}).streamsMax }, watch)
    await net.run(Promise.all(open.map((stream) => stream.next())))
    const waiting = Promise.all([web.callCb('shop', 'save', [oneItem()]), watch().next()])
    waiting.catch(() => {})
    await net.advance(3_000)
    for (let i = 0; i < 5; i++) await net.run(web.callCb('shop', 'save', [], { timeout: 20 }))
    expect(web.inspect().rpc.waitingForPlace).toBe(2)
    const freedAt = net.now()
    await net.run(Promise.all([open[0]?.return(), open[1]?.return(), waiting]))
    expect(net.now() - freedAt).toBeLessThan(50)
  },
)

itInFullSuite('emits one fault a minute once a stream has waited 10 s for the stream limit', async () => {
  const web = await start(10_000)
  const faults: Error[] = []
  web.on('fault', (fault) => faults.push(fault))
  const watch = () => web.streamCb('shop', 'watch', [], { timeout: Number.POSITIVE_INFINITY })
  const open = Array.from({ length: resolveRpcLimits({}).streamsMax }, watch)
  await net.run(Promise.all(open.map((stream) => stream.next())))
  void Promise.allSettled([watch().next(), watch().next()])
  await net.advance(9_900)
  expect(faults).toEqual([])
  await net.advance(1_200)
  const message = expect.stringMatching(/4096 streams.*add instances of 'shop'/)
  expect(faults).toMatchObject([{ code: 'OVERLOADED', reason: 'stream-limit', message }])
  await net.advance(65_000)
  expect(faults).toHaveLength(2)
  await Promise.all(open.map((stream) => stream.return()))
})

/** Takes the only slot of a service with one stream, and opens a second stream. */
async function queueStream(options: { timeout: number; itemTimeout?: number }) {
  const web = await start(1)
  const faults: Error[] = []
  web.on('fault', (fault) => faults.push(fault))
  const watch = () => web.streamCb('shop', 'watch', [], options)
  const first = watch()
  await net.run(first.next())
  const waiting = watch().next()
  waiting.catch(() => {})
  return { faults, freeSlot: () => net.run(first.return().then(() => waiting)) }
}

it('emits one fault a minute once a stream without a timeout has waited 10 s for a slot, and keeps the stream queued', async () => {
  const { faults, freeSlot } = await queueStream({ timeout: Number.POSITIVE_INFINITY })
  await net.advance(9_900)
  expect(faults).toEqual([])
  await net.advance(2_100)
  const message = expect.stringMatching(/no concurrency slot is free.*add instances of 'shop'/)
  expect(faults).toMatchObject([{ code: 'OVERLOADED', reason: 'stream-limit', message }])
  await net.advance(65_000)
  expect(faults).toHaveLength(2)
  expect(await freeSlot()).toEqual({ done: false, value: 'item' })
})

it.each([
  ['timeout', { timeout: 3_600_000 }],
  ['itemTimeout', { timeout: Number.POSITIVE_INFINITY, itemTimeout: 3_600_000 }],
])('emits no fault while a stream with a finite %s waits for a slot', async (_name, options) => {
  const { faults, freeSlot } = await queueStream(options)
  await net.advance(30_000)
  expect(await freeSlot()).toEqual({ done: false, value: 'item' })
  expect(faults).toEqual([])
})

it.each(['calls', 'streams'])('shares the slots of a service that is saturated with %s', async (kind) => {
  const web = await start(2)
  const save = (hasStream: boolean) => web.callCb('shop', 'save', hasStream ? [oneItem()] : [])
  const endAt = net.now() + 2_000
  const load = Array.from({ length: 10 }, async () => {
    while (net.now() < endAt) await save(kind === 'streams')
  })
  await net.advance(200)
  for (let i = 0; i < 10; i++) await net.run(save(kind === 'calls'))
  expect(net.now()).toBeLessThan(endAt - 800)
  await net.run(Promise.all(load))
})

it('starts a burst of streams as calls free their slots, although further calls are queued', async () => {
  const web = await start(2)
  let isLoaded = true
  const load = Array.from({ length: 10 }, async () => {
    while (isLoaded) await web.callCb('shop', 'save', [])
  })
  await net.advance(200)
  const startedAt = net.now()
  await net.run(Promise.all(Array.from({ length: 20 }, () => web.callCb('shop', 'save', [oneItem()]))))
  const elapsedMs = net.now() - startedAt
  isLoaded = false
  await net.run(Promise.all(load))
  // With one of the two slots, 20 streams of 10 ms each need a little over 200 ms.
  expect(elapsedMs).toBeLessThan(300)
})
