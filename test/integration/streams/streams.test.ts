/**
 * Tests streams through the public API. They must behave the same locally by reference, locally cloned, and remotely.
 */
import { getEventListeners } from 'node:events'
import { afterEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  currentCall,
  defineService,
  type Middleware,
  method,
  type NodeOptions,
  type ServiceImpl,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { CALL_WAYS, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const Feed = defineService(
  'feed',
  { version: '1.0.0' },
  {
    count: stream<[to: number], number>(),
    endless: stream<[], number>({ timeout: Number.POSITIVE_INFINITY }),
    checked: stream({ input: z.number(), output: z.number().transform((n) => n * 10) }),
    broken: stream<[after: number], number>(),
    odd: stream<[], unknown>(),
    quiet: stream<[], number>(),
    double: stream<[numbers: AsyncIterable<number>, factor: number], number>(),
    sum: method<[numbers: AsyncIterable<number>], number>(),
    first: method<[numbers: AsyncIterable<number>], number | undefined>(),
    value: method<[], number>(),
  },
)

/** Counts what happened to the generators. */
interface Seen {
  made: number
  ended: number
  aborted: number
  asked: number
}

function feedOf(seen: Seen): ServiceImpl<typeof Feed> {
  return {
    async *count(to) {
      for (let i = 0; i < to; i++) yield i
    },
    async *endless() {
      const signal = currentCall()?.signal
      signal?.addEventListener('abort', () => seen.aborted++)
      try {
        for (;;) yield seen.made++
      } finally {
        seen.ended++
      }
    },
    async *checked(from) {
      yield from
      yield 'secret' as never
    },
    async *broken(after) {
      for (let i = 0; i < after; i++) yield i
      throw Object.assign(new Error('no more'), { code: 'EMPTY', data: { left: 0 } })
    },
    async *odd() {
      yield 1
      yield () => 2
    },
    async *quiet() {
      const signal = currentCall()?.signal
      seen.asked++
      try {
        await new Promise((_resolve, reject) => signal?.addEventListener('abort', () => reject(signal.reason)))
      } finally {
        seen.ended++
      }
    },
    async *double(numbers, factor) {
      for await (const number of numbers) yield number * factor
    },
    async sum(numbers) {
      let sum = 0
      for await (const number of numbers) sum += number
      return sum
    },
    async first(numbers) {
      for await (const number of numbers) return number
      return undefined
    },
    value: () => 1,
  }
}

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) all.push(item)
  return all
}

async function* numbersTo(to: number, onEnd: () => void = () => {}): AsyncGenerator<number> {
  try {
    for (let i = 1; i <= to; i++) yield i
  } finally {
    onEnd()
  }
}

const nodes = new TestNodes()
afterEach(() => nodes.close())

describe.each(CALL_WAYS)('streams, %s', (way, nodeOptions, callOptions) => {
  async function setup(changes: NodeOptions = {}) {
    const node = await nodes.start('a', { ...nodeOptions, ...changes })
    const seen: Seen = { made: 0, ended: 0, aborted: 0, asked: 0 }
    const faults: Error[] = []
    node.on('fault', (error) => faults.push(error))
    const registration = await node.provide(Feed, feedOf(seen))
    return { node, seen, faults, registration, feed: node.stub(Feed).$with(callOptions) }
  }
  const idle = (node: ShoalNode) => until('nothing runs', () => node.inspect().rpc.handlers.inFlight === 0)

  it('deliver all items in order, even more than one window of them', async () => {
    const { feed, node } = await setup()
    expect(await collect(feed.count(1_000))).toEqual(Array.from({ length: 1_000 }, (_, i) => i))
    expect(await collect(feed.count(0))).toEqual([])
    expect(await collect(node.streamCb('feed', 'count', [3], callOptions))).toEqual([0, 1, 2])
    await idle(node)
    expect(node.inspect().rpc.peers.streams).toBe(0)
  })

  it("run the handler's finally block and abort its signal when the reader breaks out", async () => {
    const { feed, seen, node } = await setup()
    for await (const item of feed.endless()) if (item === 10) break
    await until('the generator ended', () => seen.ended === 1)
    expect(seen.aborted).toBe(1)
    await idle(node)
  })

  it("fail with CANCELLED when the reader's signal is aborted", async () => {
    const { seen, node } = await setup()
    const controller = new AbortController()
    const items = node.streamCb('feed', 'endless', [], { ...callOptions, signal: controller.signal })
    await items.next()
    controller.abort(new Error('enough'))
    expect(await rejection(items.next())).toMatchObject({ code: 'CANCELLED', executed: 'yes' })
    expect(await items.next()).toEqual({ done: true, value: undefined })
    await until('the generator ended', () => seen.ended === 1)
    const early = node.streamCb('feed', 'endless', [], { ...callOptions, signal: controller.signal })
    expect(await rejection(early.next())).toMatchObject({ code: 'CANCELLED', executed: 'no' })
  })

  it('fail instead of ending normally when an abort discards buffered items', async () => {
    const { node, feed } = await setup()
    const controller = new AbortController()
    const items = feed.$with({ signal: controller.signal }).count(4)
    await items.next()
    await idle(node)
    controller.abort(new Error('enough'))
    const error = await rejection(collect(items))
    expect(error).toMatchObject({ code: 'CANCELLED', executed: 'yes', cause: { message: 'enough' } })
  })

  it("fail with the handler's error after delivering the items before it", async () => {
    const { feed } = await setup()
    const got: number[] = []
    const reading = (async () => {
      for await (const item of feed.broken(3)) got.push(item)
    })()
    expect(await rejection(reading)).toMatchObject({
      code: 'REMOTE',
      executed: 'yes',
      remote: { name: 'Error', message: 'no more', code: 'EMPTY', data: { left: 0 } },
    })
    expect(got).toEqual([0, 1, 2])
    expect(await rejection(feed.broken(0).next())).toMatchObject({ code: 'REMOTE', executed: 'yes' })
  })

  it('validate the arguments and each item against the schema', async () => {
    const { feed, node, faults } = await setup()
    const items = feed.checked(4)
    expect((await items.next()).value).toBe(40)
    expect(await rejection(items.next())).toMatchObject({ code: 'REMOTE', remote: { name: 'ContractError' } })
    expect(faults).toMatchObject([{ code: 'REMOTE' }])
    expect(faults[0]?.message).toMatch(/^an item of feed\.checked on 'a' .* item: /)
    expect(faults[0]?.message).not.toContain('secret')
    const wrong = node.streamCb('feed', 'checked', ['x'], callOptions)
    expect(await rejection(wrong.next())).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
  })

  it('reach their deadline even if the generator never pauses', async () => {
    const { feed, seen, node } = await setup()
    // The generator never lets virtual time advance, so this needs real time. A slow machine gets longer timeouts.
    for (let timeout = 100, count = 0; count === 0; timeout *= 2) {
      const reading = (async () => {
        for await (const _ of feed.$with({ timeout }).endless()) count++
      })()
      const error = await rejection(reading)
      expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', ...(count > 0 ? { executed: 'yes' } : {}) })
    }
    await until('the generator ended', () => seen.ended > 0)
    await idle(node)
  })

  it('can be uploaded as an argument, and are closed when the handler stops reading', async () => {
    const { feed, node } = await setup()
    let ended = 0
    expect(await feed.sum(numbersTo(1_000, () => ended++))).toBe(500_500)
    expect(ended).toBe(1)
    expect(await feed.first(numbersTo(Number.POSITIVE_INFINITY, () => ended++))).toBe(1)
    await until('the generator of the caller ended', () => ended === 2)
    await idle(node)
  })

  it('can flow in both directions at once', async () => {
    const { feed, node } = await setup()
    let ended = 0
    expect(
      await collect(
        feed.double(
          numbersTo(600, () => ended++),
          2,
        ),
      ),
    ).toEqual(Array.from({ length: 600 }, (_, i) => 2 * (i + 1)))
    for await (const item of feed.double(
      numbersTo(Number.POSITIVE_INFINITY, () => ended++),
      2,
    ))
      if (item > 900) break
    await until('both generators of the caller ended', () => ended === 2)
    await idle(node)
  })

  it('refuse a call of a streaming method as a plain one, and the reverse', async () => {
    const { node } = await setup()
    node.expose('plain', {
      async *items() {
        yield 1
      },
      value: () => 2,
    })
    const options = { ...callOptions, nodes: ['a'] }
    for (const service of ['feed', 'plain']) {
      const name = service === 'feed' ? 'count' : 'items'
      expect(await rejection(node.callCb(service, name, [1], options))).toMatchObject({
        code: 'NO_METHOD',
        executed: 'no',
      })
    }
    const wrong = node.streamCb('feed', 'value', [], options)
    expect(await rejection(wrong.next())).toMatchObject({ code: 'NO_METHOD', executed: 'no' })
    expect(await collect(node.streamCb('plain', 'items', [], options))).toEqual([1])
    const late = node.streamCb('plain', 'value', [], options)
    expect(await rejection(late.next())).toMatchObject({ code: 'REMOTE', executed: 'yes' })
  })

  it("run inside the node's middleware for their whole duration", async () => {
    const log: string[] = []
    const layer: Middleware = async (call, next) => {
      log.push(`begin ${call.method}`)
      try {
        return await next()
      } finally {
        log.push(`end ${call.method}`)
      }
    }
    const { feed } = await setup({
      use: [layer],
      useOutgoing: [
        async (call, next) => {
          log.push(`out ${call.method}`)
          await next()
        },
      ],
    })
    const items = feed.count(2)
    await items.next()
    await items.next()
    expect((await items.next()).done).toBe(true)
    expect(log).toEqual(['out count', 'begin count', 'end count'])
  })

  it('deliver a stream that middleware returns, and fail if middleware returns something else', async () => {
    const layer: Middleware = (call, next) => {
      if (call.method === 'count') return numbersTo(3)
      return call.method === 'endless' ? 'from a cache' : next()
    }
    const { feed, seen } = await setup({ use: [layer] })
    expect(await collect(feed.count(9))).toEqual([1, 2, 3])
    const error = await rejection(feed.endless().next())
    expect(error).toMatchObject({
      code: 'REMOTE',
      executed: 'yes',
      message: expect.stringContaining('must return a stream'),
    })
    expect(seen.made).toBe(0)
  })

  it("that outgoing middleware returns are cancelled by the reader's signal, even if they hang", async () => {
    const seen: string[] = []
    const made: Record<string, () => AsyncIterable<number>> = {
      async *count() {
        try {
          for (;;) yield 1
        } finally {
          seen.push('count')
        }
      },
      quiet: () => ({
        [Symbol.asyncIterator]: () => ({
          next: () => new Promise(() => {}),
          return: async () => {
            seen.push('quiet')
            throw new Error('of no interest')
          },
        }),
      }),
    }
    const { node, feed } = await setup({ useOutgoing: [async (call, next) => made[call.method]?.() ?? next()] })
    const controller = new AbortController()
    const { count, quiet } = feed.$with({ signal: controller.signal })
    const [busy, silent, left] = [count(1), quiet(), feed.quiet()]
    await busy.next()
    const waiting = rejection(silent.next())
    const leaving = left.next()
    await new Promise((resolve) => setImmediate(resolve))
    controller.abort()
    expect([await waiting, await rejection(busy.next())]).toMatchObject([{ code: 'CANCELLED' }, { code: 'CANCELLED' }])
    expect([await left.return(), await leaving]).toEqual(Array(2).fill({ done: true, value: undefined }))
    await until('all have been closed', () => seen.length >= 3)
    await idle(node)
  })

  it('delay a drain until they end or the drain times out', async () => {
    const { feed, registration } = await setup()
    const items = feed.endless()
    await items.next()
    expect(await registration.drain({ timeout: 30 })).toBe(false)
    const drained = registration.drain({ timeout: 120_000 })
    await items.return()
    expect(await drained).toBe(true)
  })

  it('end with CLOSED or CONNECTION_LOST, executed yes, when their node closes', async () => {
    const { feed, node, seen } = await setup()
    const items = feed.endless()
    await items.next()
    const reading = rejection(collect(items))
    await node.close()
    const error = await reading
    expect(error).toMatchObject({ executed: 'yes' })
    expect(['CLOSED', 'CONNECTION_LOST']).toContain((error as { code: string }).code)
    await until('the generator ended', () => seen.ended === 1)
  })

  it(`reject invalid options and arguments: ${way}`, async () => {
    const { node } = await setup()
    const open = (options: object, args: unknown[] = []) =>
      rejection(node.streamCb('feed', 'endless', args, { ...callOptions, ...options }).next())
    const invalid = { code: 'INVALID_ARGUMENT', executed: 'no' }
    expect(await open({ timeout: 0 })).toMatchObject(invalid)
    expect(await open({ itemTimeout: 0 })).toMatchObject(invalid)
    expect(await open({ hedge: 5, idempotent: true })).toMatchObject(invalid)
    expect(await open({}, [numbersTo(1), numbersTo(1)])).toMatchObject(invalid)
    expect(await rejection(node.callCbAll('feed', 'sum', [numbersTo(1)]))).toMatchObject(invalid)
    expect(await rejection(node.callCb('feed', 'sum', [numbersTo(1)], { timeout: 0 }))).toMatchObject(invalid)
  })
})

describe.each(CALL_WAYS)('the timeouts of streams in virtual time, %s', (_way, nodeOptions, callOptions) => {
  let net: TestNetwork
  afterEach(() => net.close())

  async function setup() {
    net = createTestNetwork({ seed: 1 })
    const node = await net.node({ ...nodeOptions, name: 'a', seeds: [] })
    const seen: Seen = { made: 0, ended: 0, aborted: 0, asked: 0 }
    await net.run(node.provide(Feed, feedOf(seen)))
    const expectIdle = async (): Promise<void> => {
      await net.advance(1_000)
      expect(node.inspect().rpc.handlers.inFlight).toBe(0)
    }
    return { node, seen, expectIdle, feed: node.stub(Feed).$with(callOptions) }
  }

  it('apply to the whole stream and to each item', async () => {
    const { feed, seen, expectIdle } = await setup()
    const expired = { code: 'DEADLINE_EXCEEDED', executed: 'maybe' }
    expect(await net.run(rejection(feed.$with({ timeout: 60 }).quiet().next()))).toMatchObject(expired)
    const error = await net.run(rejection(feed.$with({ itemTimeout: 40 }).quiet().next()))
    expect(error).toMatchObject({ ...expired, message: expect.stringContaining('itemTimeout') })
    await expectIdle()
    expect(seen.ended).toBe(2)
  })

  it('count toward the circuit breaker of the instance if the first item is late', async () => {
    const { feed, node, expectIdle } = await setup()
    await net.run(feed.value()) // open the connection, so that later calls are sent at once
    const { ejections } = node.inspect().rpc.circuits
    for (let i = 0; i < 5; i++) {
      const error = await net.run(rejection(feed.$with({ itemTimeout: 5 }).quiet().next()))
      expect(error).toMatchObject({ attempts: [{ code: 'DEADLINE_EXCEEDED' }] })
    }
    expect(node.inspect().rpc.circuits.ejections).toBe(ejections + 1)
    await expectIdle()
  })

  it('remove the signal listener of a stream that is never read to the end', async () => {
    const { node, expectIdle } = await setup()
    const { signal } = new AbortController()
    const items = node.streamCb('feed', 'endless', [], { ...callOptions, signal, timeout: 500 })
    expect((await net.run(items.next())).value).toBe(0)
    expect(getEventListeners(signal, 'abort')).toHaveLength(1)
    await expectIdle()
    expect(getEventListeners(signal, 'abort')).toHaveLength(0)
  })
})

describe('an item that cannot be serialized', () => {
  it.each<[string, NodeOptions, { readonly forceRemote?: boolean }]>([
    ['by copies', { local: 'clone' }, {}],
    ['by the network', {}, { forceRemote: true }],
  ])('fails the stream with an error that names its path, %s', async (_way, nodeOptions, callOptions) => {
    const node = await nodes.start('a', nodeOptions)
    await node.provide(Feed, feedOf({ made: 0, ended: 0, aborted: 0, asked: 0 }))
    const items = node.stub(Feed).$with(callOptions).odd()
    expect((await items.next()).value).toBe(1)
    const error = (await rejection(items.next())) as Error
    expect(error).toMatchObject({ code: 'REMOTE', executed: 'yes', remote: { name: 'ValueError' } })
    expect(error.message).toContain('item')
  })
})

describe('a stream over several instances', () => {
  it('fails over when an instance refuses, but never after the first item', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    let begun = 0
    const failing = {
      async *items() {
        begun++
        yield 1
        throw new Error('broken')
      },
    }
    const first = await b.provide('list', failing)
    await c.provide('list', failing)
    await a.waitForServices(['list'], { min: 2 })
    await first.pause('for a test')
    const items = a.streamCb('list', 'items', [], { nodes: ['b', 'c'], idempotent: true })
    expect((await items.next()).value).toBe(1)
    expect(await rejection(items.next())).toMatchObject({ code: 'REMOTE', executed: 'yes', node: 'c' })
    expect(begun).toBe(1)
  })
})
