/** Bursts for a service with few concurrency slots: which calls are answered, and how early the others are rejected. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { isRpcError, type OutgoingMiddleware, type ShoalNode } from '../../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../../src/testing/index.ts'

const TIMEOUT = 4_000
const SLOTS = 2
let net: TestNetwork
let shop: ShoalNode
let web: ShoalNode
beforeEach(async () => {
  net = createTestNetwork()
  shop = await net.node({ name: 'shop' })
  web = await net.node({ name: 'web' })
})
afterEach(() => net.close())

interface Ended {
  readonly id: number
  readonly at: number
  /** `ok`, or the `executed` field of the error. */
  readonly how: string
}

/** Makes 200 calls at once. Returns the outcome of each call, and which calls started. */
async function burst(msOf: (id: number) => number, timeoutOf = (_id: number): number => TIMEOUT) {
  const begun = new Set<number>()
  const ended: Ended[] = []
  let at = 0
  const work = (id: number): Promise<void> => {
    begun.add(id)
    return net.sleep(msOf(id))
  }
  await shop.provide('jobs', { work }, { maxInFlight: SLOTS })
  await web.waitForServices(['jobs'])
  for (let id = 0; id < 200; id++) {
    const note = (how: string): void => void ended.push({ id, at, how })
    web
      .callCb('jobs', 'work', [id], { timeout: timeoutOf(id) })
      .then(() => note('ok'))
      .catch((error) => note(isRpcError(error) ? error.executed : String(error)))
  }
  for (; at < 2 * TIMEOUT + 500; at += 50) await net.advance(50)
  expect(ended).toHaveLength(200)
  return { ended, begun }
}

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1] ?? 0

it.each<[string, (id: number) => number, number]>([
  ['all take 200 ms', () => 200, 38],
  ['a few take much longer than the others', (id) => (id % 10 === 3 ? 1_000 : 100), 38],
])('calls that cannot finish in time fail early, and no slot stays unused: %s', async (_what, msOf, least) => {
  const { ended, begun } = await burst(msOf)
  const failed = ended.filter(({ how }) => how !== 'ok')
  expect(ended.length - failed.length).toBeGreaterThanOrEqual(least)
  expect(median(failed.map(({ at }) => at))).toBeLessThan(TIMEOUT / 2)
  // A call that did not start reports `executed: 'no'`.
  for (const { id, how } of failed) expect([id, how]).toEqual([id, begun.has(id) ? 'maybe' : 'no'])
})

it('a call with a longer timeout than the others is still answered', async () => {
  const { ended } = await burst(
    () => 200,
    (id) => (id === 199 ? 2 * TIMEOUT : TIMEOUT),
  )
  expect(ended.find(({ id }) => id === 199)?.how).toBe('ok')
})

it('a service with null as maxInFlight has the default number of slots', async () => {
  let running = 0
  const work = (): Promise<void> => {
    running++
    return net.sleep(10)
  }
  await shop.provide('jobs', { work }, { maxInFlight: null as never })
  const calls = Array.from({ length: 1_000 }, () => shop.callCb('jobs', 'work', []))
  await net.advance(5)
  expect(running).toBe(1_000)
  await net.advance(10)
  await Promise.all(calls)
})

describe('calls of 20 ms are all answered, even if', () => {
  const work = (): Promise<void> => net.sleep(20)
  async function* items(ms: number): AsyncGenerator<number> {
    yield 1
    await net.sleep(ms)
  }
  const provide = () => shop.provide('jobs', { work, items }, { maxInFlight: SLOTS })
  const drain = async (stream: AsyncIterable<unknown>): Promise<void> => {
    for await (const _ of stream);
  }
  const hold: OutgoingMiddleware = async (_context, next) => {
    await net.sleep(8_000)
    return next()
  }
  /** Makes 100 calls. */
  const many = (call: () => Promise<unknown>) => Promise.all(Array.from({ length: 100 }, call))

  it('their service was unavailable for most of their timeout', async () => {
    const calls = many(() => web.remote('jobs', 'work', [], { timeout: 15_000 }))
    await net.advance(8_000)
    await provide()
    await net.run(calls)
  })

  it('middleware delayed them for most of their timeout', async () => {
    const slow = await net.node({ name: 'slow', useOutgoing: [hold] })
    await provide()
    await slow.waitForServices(['jobs'])
    await net.run(many(() => slow.callCb('jobs', 'work', [], { timeout: 15_000 })))
  })

  it('a stream of the same method was open for a long time', async () => {
    await provide()
    await web.waitForServices(['jobs'])
    const long = drain(web.streamCb('jobs', 'items', [5_000], { timeout: 60_000 }))
    await net.advance(4_000)
    const load = many(() => web.callCb('jobs', 'work', [], { timeout: 15_000 }))
    await net.advance(900)
    const short = many(() => drain(web.streamCb('jobs', 'items', [1], { timeout: 4_000 })))
    await net.run(Promise.all([long, load, short]))
  })
})

describe('a burst of short and long calls for the same slots', () => {
  const options = { timeout: TIMEOUT }
  const first = async (items: AsyncIterable<unknown>): Promise<unknown> => {
    for await (const item of items) return item
    return undefined
  }
  async function* one(): AsyncGenerator<number> {
    yield 1
  }
  type Make = (node: ShoalNode, method: 'short' | 'long') => Promise<unknown>

  it.each<[string, Make]>([
    ['callCb', (node, method) => node.callCb('jobs', method, [], options)],
    ['callCb in the same process', (_node, method) => shop.callCb('jobs', method, [], options)],
    ['idempotent', (node, method) => node.callCb('jobs', method, [], { ...options, idempotent: true })],
    ['with retries', (node, method) => node.remote('jobs', method, [], { ...options, retries: { error: 3 } })],
    ['with a key', (node, method) => node.callCb('jobs', method, [], { ...options, key: 'k' })],
    ['a stream', (node, method) => first(node.streamCb('jobs', `${method}Items`, [], options))],
    ['a stream as argument', (node, method) => node.callCb('jobs', `${method}Reader`, [one()], options)],
  ])('answers all short calls, and rejects the long calls once their duration is known: %s', async (_, make) => {
    let begun = 0
    const short = (): Promise<void> => net.sleep(5)
    const long = (): Promise<void> => {
      begun++
      return net.sleep(TIMEOUT / 2)
    }
    const itemsOf = (work: () => Promise<void>) =>
      async function* () {
        await work()
        yield 1
      }
    const readerOf = (work: () => Promise<void>) => async (items: AsyncIterable<unknown>) => {
      await first(items)
      await work()
    }
    const streams = { shortItems: itemsOf(short), longItems: itemsOf(long) }
    const readers = { shortReader: readerOf(short), longReader: readerOf(long) }
    await shop.provide('jobs', { short, long, ...streams, ...readers }, { maxInFlight: SLOTS })
    await web.waitForServices(['jobs'])
    const ended: Record<string, number> = {}
    const note = (how: string): void => {
      ended[how] = (ended[how] ?? 0) + 1
    }
    for (let id = 0; id < 200; id++) {
      const method = id % 2 === 0 ? 'long' : 'short'
      make(web, method).then(
        () => note(`${method} ok`),
        (error) => note(`${method} ${error.code} ${error.executed}`),
      )
    }
    await net.advance(TIMEOUT / 2 + 100)
    expect(ended).toMatchObject({ 'long ok': SLOTS, 'long OVERLOADED no': 100 - SLOTS })
    await net.advance(1_000)
    expect(ended).toMatchObject({ 'short ok': 100 })
    expect(begun).toBe(SLOTS)
  })
})
