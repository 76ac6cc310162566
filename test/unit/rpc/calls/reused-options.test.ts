/** A call or a stream uses its options as they were when it was made, so the caller can reuse their objects at once. */
import { Readable } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Shards = defineService(
  'shards',
  { version: '1.0.0' },
  {
    name: method<[], string>(),
    names: stream<[], string>(),
    tenants: stream<[], string | undefined>(),
    echo: stream<[items: AsyncIterable<string>], string>(),
  },
)

let net: TestNetwork
let caller: ShoalNode
beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  caller = await net.node({ name: 'caller' })
})
afterEach(() => net.close())

async function provide(...names: string[]): Promise<void> {
  for (const name of names) {
    const node = await net.node({ name })
    await net.run(
      node.provide(Shards, {
        name: () => name,
        async *names() {
          yield name
        },
        async *tenants() {
          yield currentCall()?.headers['tenant']
        },
        async *echo(items) {
          yield* items
        },
      }),
    )
  }
  await net.settled()
}

async function readAll(feeds: AsyncIterable<unknown>[]): Promise<unknown[]> {
  return (await net.run(Promise.all(feeds.map((feed) => Readable.from(feed).toArray())))).flat()
}

it('a call that waits for its node is not sent to the node that its list names later', async () => {
  await provide('b')
  const nodes = ['a']
  const answer = caller.stub(Shards, { nodes }).name()
  nodes[0] = 'b'
  await provide('a')
  expect(await net.run(answer)).toBe('a')
})

describe('a stream that is read after its caller has reused an object', () => {
  it.each([
    ['streamCb', (headers: Record<string, string>) => caller.streamCb(Shards, 'tenants', [], { headers })],
    ['a stub', (headers: Record<string, string>) => caller.stub(Shards, { headers }).tenants()],
  ])('sends the headers that it had at the call of %s', async (_how, open) => {
    await provide('a')
    const headers = {}
    const feeds = ['red', 'blue'].map((tenant) => open(Object.assign(headers, { tenant })))
    expect(await readAll(feeds)).toEqual(['red', 'blue'])
  })

  it('goes to the node that its list named at the call', async () => {
    await provide('a', 'b')
    const nodes = ['']
    const feeds = ['a', 'b'].map((name) => caller.stub(Shards, { nodes: nodes.fill(name) }).names())
    expect(await readAll(feeds)).toEqual(['a', 'b'])
  })

  it('keeps its affinity key', async () => {
    await provide('a', 'b', 'c')
    const openAll = (optionsOf: (key: string) => { key: string }): Promise<unknown[]> =>
      readAll([...'abcdefgh'].map((key) => caller.streamCb(Shards, 'names', [], optionsOf(key))))
    const reused = {}
    expect(await openAll((key) => Object.assign(reused, { key }))).toEqual(await openAll((key) => ({ key })))
  })

  it('is not cancelled by the signal of a later stream', async () => {
    await provide('a')
    const options = { signal: new AbortController().signal }
    const feed = caller.streamCb(Shards, 'names', [], options)
    options.signal = AbortSignal.abort()
    expect(await readAll([feed])).toEqual(['a'])
  })

  it.each([
    ['streamCb', (retries: object) => caller.streamCb(Shards, 'names', [], { retry: { retries } })],
    ['a stub', (retries: object) => caller.stub(Shards, { retries }).names()],
  ])('keeps the retry limits that %s got', async (_how, open) => {
    const retries = { unavailable: 5 }
    const feed = open(retries)
    retries.unavailable = 0
    const first = feed.next().catch((error) => error)
    await provide('a')
    expect(await net.run(first)).toEqual({ done: false, value: 'a' })
    await net.run(feed.return())
  })

  it('uploads the stream that its list of arguments had at the call', async () => {
    await provide('a')
    const args: unknown[] = [undefined]
    const feeds = ['one', 'two'].map((text) => caller.streamCb('shards', 'echo', args.fill(Readable.from([text]))))
    expect(await readAll(feeds)).toEqual(['one', 'two'])
  })
})

it('a stream reads the getters of options that are a class instance, and calls their onEnd as a method', async () => {
  class Options {
    #reason: string | undefined
    get headers(): Record<string, string> {
      return { tenant: 'red' }
    }
    onEnd(reason: string): void {
      this.#reason = reason
    }
    reason(): string | undefined {
      return this.#reason
    }
  }
  await provide('a')
  const options = new Options()
  expect(await readAll([caller.streamCb(Shards, 'tenants', [], options)])).toEqual(['red'])
  expect(options.reason()).toBe('complete')
})

it.each([
  null,
  'fast',
  [],
  { headers: 'red' },
  { nodes: 'a' },
  { retry: null },
  { retry: { retries: [] } },
  { tiemout: 1 },
])('a stream with the invalid options %j fails its first read, and does not throw', async (options) => {
  const feed = caller.streamCb(Shards, 'names', [], options as never)
  await expect(feed.next()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})
