/** `leave` does not wait for calls and streams whose results nobody is waiting for. Virtual time. */
import { afterEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
afterEach(() => net.close())

const ENDLESS = { timeout: Number.POSITIVE_INFINITY }
const never = new Promise<never>(() => {})

interface Nodes {
  readonly shop: ShoalNode
  readonly web: ShoalNode
  readonly db: ShoalNode
}

async function read(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

/** Starts work whose outcome does not matter to the test. */
function begin(...work: readonly Promise<unknown>[]): void {
  for (const each of work) each.catch(() => {})
}

/** `web` calls `shop`, which calls `db`. */
async function startNodes(): Promise<Nodes> {
  net = createTestNetwork({ seed: 5 })
  const [shop, web, db] = [
    await net.node({ name: 'shop' }),
    await net.node({ name: 'web' }),
    await net.node({ name: 'db' }),
  ]
  await db.provide('db', {
    one: () => 1,
    async *changes() {
      yield 'a change'
      await never
    },
  })
  await shop.provide('shop', {
    one: () => 1,
    skip: (_items: unknown) => 'not read',
    async *feed() {
      yield 'first'
      await never // never yields again, and ignores its signal
    },
    async *relay() {
      yield* shop.streamCb('db', 'changes', [], ENDLESS)
    },
  })
  await net.settled()
  return { shop, web, db }
}

async function leaveMs(node: ShoalNode): Promise<number> {
  const startedAt = net.now()
  await net.run(node.leave({ drain: 60_000 }))
  return net.now() - startedAt
}

describe('a node leaves without waiting for its drain timeout', () => {
  it.each<[string, keyof Nodes, (startNodes: Nodes) => unknown]>([
    ['when it has answered a call', 'shop', ({ web }) => web.callCb('shop', 'one', [])],
    ['when it has made a call', 'web', ({ web }) => web.callCb('shop', 'one', [])],
    [
      'when the reader of its stream has crashed',
      'shop',
      ({ web }) => {
        begin(read(web.streamCb('shop', 'feed', [], ENDLESS)))
        return net.advance(100).then(() => net.crash(web))
      },
    ],
    [
      'when the reader of a stream that it relays has crashed',
      'shop',
      ({ web }) => {
        begin(read(web.streamCb('shop', 'relay', [], ENDLESS)))
        return net.advance(100).then(() => net.crash(web))
      },
    ],
    [
      'when a reader has stopped',
      'shop',
      async ({ web }) => {
        for await (const _ of web.streamCb('shop', 'feed', [])) break
      },
    ],
    [
      'when its handler has not read the stream that it was given',
      'shop',
      ({ web }) => web.callCb('shop', 'skip', [web.streamCb('shop', 'feed', [])]),
    ],
    [
      'when nobody has read the stream that it passed as an argument',
      'web',
      ({ web }) => web.callCb('shop', 'skip', [web.streamCb('shop', 'feed', [])]),
    ],
    [
      'when a node that it is calling has crashed',
      'shop',
      ({ shop, db }) => {
        begin(read(shop.streamCb('db', 'changes', [])))
        return net.advance(100).then(() => net.crash(db))
      },
    ],
    [
      'when it has made a one-way call to a partitioned node',
      'shop',
      async ({ shop, db }) => {
        net.partition([db])
        begin(shop.callCb('db', 'one', [], { timeout: 0 }))
      },
    ],
  ])('%s', async (_, who, before) => {
    const all = await startNodes()
    await net.run(Promise.resolve(before(all)))
    await net.advance(3_000)
    expect(await leaveMs(all[who])).toBeLessThan(100)
  })
})
