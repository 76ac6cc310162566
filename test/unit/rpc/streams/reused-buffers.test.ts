/** A producer may refill a buffer after `yield`, wherever the reader of its stream runs. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

type Wrap = (bytes: Buffer<ArrayBuffer>) => unknown

async function* refilling(wrap: Wrap, size = 8): AsyncGenerator<unknown> {
  const bytes = Buffer.alloc(size)
  const item = wrap(bytes)
  for (const fill of [1, 2, 3]) {
    bytes.fill(fill)
    yield item
  }
}

async function collect(stream: AsyncIterable<unknown>): Promise<unknown[]> {
  const items: unknown[] = []
  for await (const item of stream) items.push(item)
  return items
}

const expected = (wrap: Wrap): unknown[] => [1, 2, 3].map((fill) => wrap(Buffer.alloc(8, fill)))

describe.each(['the same node', 'another node'])('with the handler on %s', (where) => {
  async function callerOf(methods: object) {
    const caller = await net.node()
    await net.run((where === 'the same node' ? caller : await net.node()).provide('files', methods))
    await net.settled()
    return caller
  }

  it.each<[string, Wrap]>([
    ['a Buffer', (bytes) => bytes],
    ['a part of a Buffer', (bytes) => bytes.subarray(2, 5)],
    ['a typed array', ({ buffer }) => new Uint16Array(buffer)],
    ['a DataView', ({ buffer }) => new DataView(buffer, 2, 4)],
    ['an ArrayBuffer', ({ buffer }) => buffer],
    ['a Buffer in objects and arrays', (bytes) => ({ name: 'a', parts: [{ bytes }, bytes] })],
    ['a Buffer in a Map and a Set', (bytes) => new Map([['a', new Set([bytes])]])],
  ])('a stream that refills %s delivers each chunk as it was yielded', async (_what, wrap) => {
    const caller = await callerOf({ read: () => refilling(wrap) })
    expect(await net.run(collect(caller.streamCb('files', 'read', [])))).toStrictEqual(expected(wrap))
  })

  it('a stream that refills a large buffer delivers each chunk as it was yielded', async () => {
    const caller = await callerOf({ read: () => refilling((bytes) => bytes, 300_000) })
    const chunks = (await net.run(collect(caller.streamCb('files', 'read', [])))) as Buffer[]
    expect(chunks.map((chunk) => `${chunk[0]} ${chunk.at(-1)}`)).toEqual(['1 1', '2 2', '3 3'])
  })

  it('a stream argument that refills a buffer delivers each chunk as it was yielded', async () => {
    const caller = await callerOf({ write: collect })
    const same: Wrap = (bytes) => bytes
    expect(await net.run(caller.callCb('files', 'write', [refilling(same)]))).toEqual(expected(same))
  })
})

describe('a local stream', () => {
  it('passes an item without binary data by reference, even if the item is circular', async () => {
    const item: Record<string, unknown> = { list: [1] }
    item['self'] = item
    const node = await net.node({ local: 'reference' })
    node.on('fault', () => {})
    await net.run(node.provide('files', { read: () => refilling(() => item) }))
    const [first] = await net.run(collect(node.streamCb('files', 'read', [])))
    expect(first).toBe(item)
  })

  it('counts the binary data inside its items toward the window', async () => {
    let produced = 0
    const item = { bytes: Buffer.alloc(1_000_000) }
    async function* read(): AsyncGenerator<unknown> {
      for (; produced < 100; produced++) yield item
    }
    const node = await net.node()
    await net.run(node.provide('files', { read }))
    const stream = node.streamCb('files', 'read', [])
    await net.run(stream.next())
    await net.advance(100)
    expect(produced).toBeLessThan(20)
    await stream.return()
  })
})
