/** Tests in virtual time how far the sender of a stream runs ahead of its reader. */
import { afterEach, describe, expect, it } from 'vitest'
import { defineService, type ShoalNode, stream } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const Pool = defineService(
  'pool',
  { version: '1.0.0' },
  { one: stream<[], number>({ window: 1 }), three: stream<[], number>({ window: 3 }), many: stream<[], number>() },
)

let net: TestNetwork | undefined
afterEach(() => net?.close())

/** Provides a pool of jobs that all readers share, and counts the jobs taken from it. */
async function pool(latencyMs: number) {
  net = createTestNetwork({ seed: 1, latencyMs })
  const provider = await net.node({ name: 'provider' })
  const reader = await net.node({ name: 'reader' })
  const drawn = { jobs: 0 }
  async function* jobs(): AsyncGenerator<number> {
    for (;;) yield drawn.jobs++
  }
  await net.run(provider.provide(Pool, { one: jobs, three: jobs, many: jobs }))
  await net.settled()
  return { net, provider, reader, drawn }
}

describe.each(['provider', 'reader'] as const)(
  'the window set in a contract, with the reader on the %s node',
  (place) => {
    it.each([
      ['one', 1],
      ['three', 3],
      ['many', 256],
    ] as const)('%s: the generator runs ahead by at most the window', async (method, window) => {
      const made = await pool(5)
      const items = made[place].stub(Pool)[method]()
      for (let read = 1; read <= 10; read++) {
        await made.net.run(items.next())
        await made.net.advance(1_000)
        expect(made.drawn.jobs - read).toBeLessThanOrEqual(window)
        expect(made.drawn.jobs - read).toBeGreaterThanOrEqual(Math.floor(window / 2))
      }
      await made.net.run(items.return())
    })

    it('lets a stuck reader hold back only one job with a window of 1', async () => {
      const made = await pool(5)
      const follow = (node: ShoalNode) => node.stub(Pool).one()
      const [stuck, busy] = [follow(made[place]), follow(made[place])]
      const done = [(await made.net.run(stuck.next())).value]
      for (let i = 0; i < 50; i++) done.push((await made.net.run(busy.next())).value)
      expect(done.length).toBeGreaterThanOrEqual(made.drawn.jobs - 2)
      await made.net.run(Promise.all([stuck.return(), busy.return()]))
    })

    it('also applies to calls by name', async () => {
      const made = await pool(5)
      const items = made[place].streamCb('pool', 'one', [])
      await made.net.run(items.next())
      await made.net.advance(1_000)
      expect(made.drawn.jobs).toBeLessThanOrEqual(2)
      await made.net.run(items.return())
    })
  },
)

/** Half of a round trip of 80 ms. */
const ONE_WAY_MS = 40
const LONG_BYTES = 65_536

/** Starts two nodes with a high-latency link between them. */
async function farApart() {
  net = createTestNetwork({ seed: 1, latencyMs: ONE_WAY_MS })
  const made = { items: 0 }
  const far = await net.node({ name: 'far' })
  const near = await net.node({ name: 'near' })
  async function* items(count: number, bytes: number): AsyncGenerator<unknown> {
    for (let i = 0; i < count; i++) {
      made.items++
      yield bytes === 0 ? i : new Uint8Array(bytes)
    }
  }
  async function count(given: AsyncIterable<unknown>): Promise<number> {
    let all = 0
    for await (const _ of given) all++
    return all
  }
  async function* slowly(): AsyncGenerator<number> {
    for (;;) {
      await net?.sleep(10)
      yield made.items++
    }
  }
  const served = { items, count, slowly }
  await net.run(far.provide('far', served))
  await net.settled()
  /** Returns the duration of the work in round trips. */
  const trips = async (work: () => Promise<number>): Promise<number> => {
    const startedAt = net?.now() ?? 0
    expect(await net?.run(work())).toBeGreaterThan(0)
    return ((net?.now() ?? 0) - startedAt) / (2 * ONE_WAY_MS)
  }
  return { net, near, far, made, items, count, trips }
}

describe('a stream over a high-latency link', () => {
  it.each([
    ['large items', 160, LONG_BYTES],
    ['items larger than the initial window', 100, 300_000],
    ['many small items', 20_000, 0],
  ])('takes few round trips for %s, as a download and as an upload', async (_what, many, bytes) => {
    const { near, items, count, trips } = await farApart()
    // With only the initial window it would take 80 round trips.
    expect(await trips(() => count(near.streamCb('far', 'items', [many, bytes])))).toBeLessThan(25)
    expect(await trips(() => near.callCb('far', 'count', [items(many, bytes)]) as Promise<number>)).toBeLessThan(25)
  })

  it('buffers a bounded amount for a reader that stops', async () => {
    const { net, near, made } = await farApart()
    const items = near.streamCb('far', 'items', [100_000, LONG_BYTES], { timeout: Number.POSITIVE_INFINITY })
    const read = 500
    for (let i = 0; i < read; i++) await net.run(items.next())
    await net.advance(5_000)
    const ahead = (made.items - read) * LONG_BYTES
    expect(ahead).toBeGreaterThan(500_000)
    expect(ahead).toBeLessThanOrEqual(8_388_608 + LONG_BYTES)
    await net.run(items.return())
  })

  it('keeps its initial window if the generator is slow', async () => {
    const { net, near, made } = await farApart()
    const items = near.streamCb('far', 'slowly', [], { timeout: Number.POSITIVE_INFINITY })
    const read = 1_000
    for (let i = 0; i < read; i++) await net.run(items.next())
    await net.advance(60_000)
    expect(made.items - read).toBeLessThanOrEqual(257)
    await net.run(items.return())
  })
})

it.each([0, 1.5, 65_537, Number.NaN, '1'])('refuses %s as a window', (window) => {
  expect(() => stream({ window: window as number })).toThrow('a whole number from 1 to 65536')
})
