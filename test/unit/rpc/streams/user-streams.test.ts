/** A user's stream arrives whole, or its call fails. */
import { EventEmitter } from 'node:events'
import { createInterface } from 'node:readline'
import { PassThrough, Readable } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { defineService, method, RpcError, type ShoalNode, stream } from '../../../../src/index.ts'
import { openStream } from '../../../../src/rpc/streams/user-streams.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Chunks = AsyncIterable<string | Uint8Array>
const upload = method<[chunks: Chunks], string>()
const Files = defineService(
  'files',
  { version: '1.0.0' },
  {
    put: upload,
    skip: upload,
    refuse: upload,
    failEarly: upload,
    failLate: upload,
    relay: upload,
    peek: upload,
    echo: stream<[chunks: Chunks], string | Uint8Array>(),
    cached: stream<[], Uint8Array>(),
  },
)
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore }
const MIB = 2 ** 20
const REMEDY = 'create a new stream for each call'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

function ignore(): void {}

async function* letters(): AsyncGenerator<string> {
  yield* 'abc'
}

function file(): Readable {
  return Readable.from(letters(), { objectMode: false })
}

function largeFile(): Readable {
  return Readable.from(Array(32).fill(Buffer.alloc(MIB / 16, 'x')), { objectMode: false })
}

async function textOf(chunks: Chunks): Promise<string> {
  let text = ''
  for await (const chunk of chunks) text += Buffer.from(chunk).toString()
  return text
}

describe.each(['local', 'remote'])('a %s call', (place) => {
  let caller: ShoalNode
  const files = () => caller.stub(Files, { retries: 0 })

  beforeEach(async () => {
    caller = await net.node({ logger })
    const cached = file()
    const fail = (): Promise<never> => Promise.reject(new Error('the disk is full'))
    await (place === 'local' ? caller : await net.node({ logger })).provide(Files, {
      put: (chunks) => net.sleep(100).then(() => textOf(chunks)),
      skip: () => net.sleep(100).then(() => 'skipped'),
      refuse: () => Promise.reject(new RpcError('UNAVAILABLE', 'not now', { executed: 'no' })),
      failEarly: fail,
      failLate: (chunks) => textOf(chunks).then(fail),
      relay: (chunks) =>
        files()
          .failLate(chunks)
          .catch(() => files().put(chunks)),
      async peek(chunks) {
        for await (const _chunk of chunks) break
        return textOf(chunks)
      },
      echo: (chunks) => chunks,
      cached: () => cached,
    })
    await net.settled()
  })

  it('delivers a flowing stream to a late handler, and pauses the stream after 1 MiB', async () => {
    let observed = 0
    const result = files().put(
      largeFile().on('data', (chunk) => {
        observed += chunk.length
      }),
    )
    await net.advance(50)
    expect(observed).toBe(MIB + MIB / 16)
    expect([(await net.run(result)).length, observed]).toEqual([2 * MIB, 2 * MIB])
  })

  it('delivers a stream that gets its listener after the call has started', async () => {
    const body = new PassThrough()
    const result = files().put(body)
    body.on('data', ignore).end('abc')
    expect(await net.run(result)).toBe('abc')
  })

  it('delivers the flowing argument of a bidirectional stream whose reader starts late', async () => {
    const echoed = files().echo(file().on('data', ignore))
    await net.advance(100)
    expect(await net.run(textOf(echoed))).toBe('abc')
  })

  it.each(['', 'a\nb\n'])('delivers the lines of %j, although they have listeners', async (text) => {
    const lines = createInterface({ input: Readable.from([text]) })
      .on('line', ignore)
      .on('error', ignore)
    expect(await net.run(files().put(lines))).toBe(text.replaceAll('\n', ''))
  })

  it('delivers each remaining line once after the caller has read a header', async () => {
    const input = new PassThrough()
    const lines = createInterface({ input })
    const header = lines[Symbol.asyncIterator]().next()
    input.write('header\na\n')
    await header
    const result = files().put(lines)
    input.end('b\n')
    expect(await net.run(result)).toBe('ab')
  })

  it('fails with the cause if the input of the lines fails', async () => {
    const input = new PassThrough()
    const result = files().put(createInterface({ input }))
    input.destroy(new Error('no such file'))
    await expect(net.run(result)).rejects.toThrow('no such file')
  })

  it('delivers what a stream has emitted since a refusal', async () => {
    const body = file().on('data', ignore)
    await net.run(files().refuse(body).catch(ignore))
    expect(await net.run(files().put(body))).toBe('abc')
  })

  it('delivers a PassThrough that ends just after a failed call has left it unread', async () => {
    const body = new PassThrough()
    await net.run(
      files()
        .failEarly(body)
        .catch(() => body.end('abc')),
    )
    expect(await net.run(files().put(body))).toBe('abc')
  })

  it('lets a refused stream flow to its end, and fails if that has overflowed the buffer', async () => {
    const body = largeFile().on('data', ignore)
    await net.run(files().refuse(body).catch(ignore))
    await net.advance(10)
    expect(body.readableEnded).toBe(true)
    await expect(net.run(files().put(body))).rejects.toThrow('more than the 1 MiB')
  })

  it.each([
    ['failLate', file],
    ['failLate', letters],
    ['failEarly', letters],
    ['skip', letters],
    ['put', file],
  ] as const)('fails only if it reads a stream that %s has spent (%o)', async (first, create) => {
    const body = create()
    await net.run(files()[first](body).catch(ignore))
    await expect(net.run(files().put(body))).rejects.toThrow(REMEDY)
    expect(await net.run(files().skip(body))).toBe('skipped')
  })

  it('fails if a relay repeats an upload that a failed call has read', async () => {
    await expect(net.run(files().relay(letters()))).rejects.toThrow(REMEDY)
  })

  it('fails if its handler returns a byte stream that another call has read', async () => {
    expect(await net.run(textOf(files().cached()))).toBe('abc')
    await expect(net.run(textOf(files().cached()))).rejects.toThrow(REMEDY)
  })

  it('can repeat an iterable that starts again for each reader', async () => {
    const body = { [Symbol.asyncIterator]: letters }
    await net.run(files().failLate(body).catch(ignore))
    expect(await net.run(files().put(body))).toBe('abc')
  })

  it('fails if another call reads the same observed queue, and that call gets every item', async () => {
    const queue = new PassThrough({ objectMode: true }).on('data', ignore)
    const results = Promise.allSettled([files().put(queue), files().put(queue)])
    for (const letter of 'abcd') {
      queue.write(letter)
      await net.advance(60)
    }
    queue.end()
    expect(await net.run(results)).toMatchObject([
      { value: 'abcd' },
      { reason: { message: expect.stringContaining(REMEDY) } },
    ])
  })

  it('fails the second loop of a handler', async () => {
    await expect(net.run(files().peek(letters()))).rejects.toThrow('collect its items in an array first')
  })

  it("closes an unread stream after its other readers have made up for the pause, on the node's clock", async () => {
    const feed = new Readable({ read: ignore }).on('data', ignore)
    feed.push(Buffer.alloc(2 * MIB))
    await net.run(files().skip(feed))
    await net.advance(50)
    expect([feed.readableFlowing, feed.destroyed]).toEqual([true, false])
    await net.advance(100)
    expect(feed.destroyed).toBe(true)
  })
})

it('a flowing result loses nothing if its first read is delayed', async () => {
  const items = openStream(largeFile().on('data', ignore)) as AsyncIterator<Uint8Array>
  await net.advance(100)
  expect((await textOf({ [Symbol.asyncIterator]: () => items })).length).toBe(2 * MIB)
})

it('a stream that an event handler returns is destroyed only if nothing uses it', async () => {
  const node = await net.node()
  const feed = (): Readable => new Readable({ read: ignore })
  const feeds = [feed().on('data', ignore), feed().pause(), feed(), feed()]
  await node.provide('files', { wait: () => net.sleep(100) })
  const waiting = node.callCb('files', 'wait', [feeds[2]])
  await node.subscribe('toggled', () => feeds)
  await net.run(node.publish('toggled', 1))
  await net.advance(10)
  expect(feeds.map(({ destroyed }) => destroyed)).toEqual([false, false, false, true])
  await net.run(waiting)
})

it('a paused stream flows again if only its `removeListener` tracks readers, as in readable-stream 3', async () => {
  const node = await net.node()
  await node.provide('files', { skip: () => net.sleep(100) })
  const body = Object.assign(largeFile().on('data', ignore), { off: EventEmitter.prototype.off })
  await net.run(node.callCb('files', 'skip', [body]))
  await net.advance(50)
  expect(body.readableEnded).toBe(true)
})

it('a chunk that the caller inspects and puts back before a retry arrives once', async () => {
  const node = await net.node({ logger })
  const body = file()
  await net.run(node.callCb('files', 'put', [body], { timeout: 10 }).catch(ignore))
  await node.provide('files', { put: textOf })
  await new Promise((resolve) => body.once('data', (chunk) => resolve(body.pause().unshift(chunk))))
  expect(await net.run(node.callCb('files', 'put', [body]))).toBe('abc')
})

it('closes a stream argument only once when the reader of the result stream stops early', async () => {
  const [reader, shop] = [await net.node(), await net.node()]
  async function* echo(rows: AsyncIterable<string>) {
    yield* rows
  }
  await shop.provide('shop', { echo })
  await net.settled()
  let closeCount = 0
  const cursor: AsyncIterableIterator<string> = {
    [Symbol.asyncIterator]: () => cursor,
    next: () => net.sleep(10).then(() => ({ done: false, value: 'row' })),
    async return() {
      closeCount++
      return { done: true, value: undefined }
    },
  }
  const rows = reader.streamCb('shop', 'echo', [cursor])
  await net.run(rows.next())
  await net.run(rows.return())
  await net.advance(1_000)
  expect(closeCount).toBe(1)
})
