/** How a stream ends for its reader during a drain, and the reason that the option `onEnd` of `streamCb` reports. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createGateway } from '../../../../src/http/index.ts'
import { currentCall, defineService, type ShoalNode, type StreamEndReason, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Counter = defineService('counter', { version: '1.0.0' }, { count: stream<[watchesDrain: boolean], number>() })
const Relay = defineService('relay', { version: '1.0.0' }, { count: stream<[passes: number], number>() })

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

function provideCounter(node: ShoalNode) {
  return node.provide(Counter, {
    async *count(watchesDrain) {
      const signal = watchesDrain ? currentCall()?.drainSignal : undefined
      for (let n = 1; n <= 3 && !signal?.aborted; n++) {
        yield n
        await net.sleep(100)
      }
    },
  })
}

/** Reads a stream to its end, and calls `onFirstItem` when the first item has arrived. */
async function read(node: ShoalNode, service: string, argument: unknown, onFirstItem?: () => unknown) {
  const seen: unknown[] = []
  const onEnd = (reason: StreamEndReason): unknown => seen.push(reason)
  for await (const item of node.streamCb(service, 'count', [argument], { onEnd }))
    if (seen.push(item) === 1) onFirstItem?.()
  return seen
}

describe.each(['local', 'remote'])('a %s stream', (place) => {
  it.each([
    ['complete', 'its handler finishes', true, false, [1, 2, 3]],
    ['drain', 'its handler stops at drainSignal', true, true, [1]],
    ['unknown', 'it ends during a drain that its handler does not watch', false, true, [1, 2, 3]],
  ])('ends with the reason %s when %s', async (reason, _condition, watchesDrain, drains, items) => {
    const caller = await net.node()
    const service = await provideCounter(place === 'local' ? caller : await net.node())
    await net.settled()
    const seen = await net.run(read(caller, 'counter', watchesDrain, () => drains && service.pause()))
    expect(seen).toEqual([...items, reason])
  })
})

it.each([
  ['drain', 'stops with its drained source', 1, [1]],
  ['complete', 'requests its drained source again', 2, [1, 1, 2, 3]],
])('a relayed stream ends with the reason %s when the relay %s', async (reason, _condition, passes, items) => {
  const node = await net.node()
  const service = await provideCounter(node)
  await node.provide(Relay, {
    async *count(passes) {
      for (let pass = 0; pass < passes; pass++) {
        yield* node.stub(Counter, { timeout: Number.POSITIVE_INFINITY }).count(true)
        await service.resume()
      }
    },
  })
  expect(await net.run(read(node, 'relay', passes, () => service.pause()))).toEqual([...items, reason])
})

const DRAINED = { code: 'REMOTE', executed: 'yes', remote: { code: 'UNAVAILABLE' } }

/** Reads a stream, drains its provider after the first item, and returns the items and the error. */
function readAndDrain(items: AsyncIterable<unknown>, service: { pause(): unknown }): Promise<unknown[]> {
  const seen: unknown[] = []
  const readAll = async (): Promise<void> => {
    for await (const item of items) if (seen.push(item) === 1) void service.pause()
  }
  return net.run(readAll()).then(
    () => seen,
    (error: unknown) => [...seen, error],
  )
}

describe.each(['the same node', 'another node', 'a client', 'a client with via'])('a reader on %s', (kind) => {
  async function start() {
    const provider = await net.node()
    const service = await provideCounter(provider)
    const other = kind === 'the same node' ? provider : await net.node()
    await net.settled()
    const reader = kind.includes('client')
      ? await net.client(kind.includes('via') ? { via: provider.name } : {})
      : other
    return { reader, service }
  }

  it('gets an error after the items of a finite stream that a drain has ended', async () => {
    const { reader, service } = await start()
    expect(await readAndDrain(reader.stub(Counter).count(true), service)).toMatchObject([1, DRAINED])
  })

  it('gets no error if its call has timeout: Infinity', async () => {
    const { reader, service } = await start()
    const items = reader.stub(Counter, { timeout: Number.POSITIVE_INFINITY }).count(true)
    expect(await readAndDrain(items, service)).toEqual([1])
  })

  it('gets all items of a finite stream whose handler does not read drainSignal', async () => {
    const { reader, service } = await start()
    expect(await readAndDrain(reader.stub(Counter).count(false), service)).toEqual([1, 2, 3])
  })
})

it.each(['its contract', 'name'])('a drained feed that is read by %s with a timeout ends quietly', async (way) => {
  const Feed = defineService('feed', { version: '1.0.0' }, { ticks: stream({ timeout: Number.POSITIVE_INFINITY }) })
  const [reader, provider] = [await net.node(), await net.node()]
  const service = await provider.provide(Feed, {
    async *ticks() {
      for (; !currentCall()?.drainSignal.aborted; await net.sleep(100)) yield 1
    },
  })
  await net.settled()
  const items = reader.streamCb(way === 'name' ? 'feed' : Feed, 'ticks', [], { timeout: 60_000 })
  expect(await readAndDrain(items, service)).toEqual([1])
})

describe('a relay of two finite streams, of which a drain ends the first,', () => {
  const Report = defineService('report', { version: '1.0.0' }, { get: stream({ http: 'GET /report' }) })

  async function start() {
    const node = await net.node()
    const service = await provideCounter(node)
    await node.provide(Report, {
      async *get() {
        for await (const item of node.stub(Counter).count(true)) {
          void service.pause()
          yield item
        }
        await service.resume()
        yield* node.stub(Counter).count(true)
      },
    })
    return node
  }

  it('passes the error on to its reader', async () => {
    const items = (await start()).stub(Report).get()
    expect(await readAndDrain(items, { pause() {} })).toMatchObject([1, DRAINED])
  })

  it('lets an EventSource reconnect', async () => {
    const request = new Request('http://localhost/report', { headers: { accept: 'text/event-stream' } })
    const response = await net.run(createGateway(await start(), [Report]).fetch(request))
    const text = await net.run(response.text())
    expect(text).toMatch(/event: error\ndata: .*"status":503/)
    expect(text).not.toContain('event: end')
  })
})

it('a stream that its reader closes during a read reports no reason', async () => {
  const node = await net.node()
  await provideCounter(node)
  const reasons: StreamEndReason[] = []
  const items = node.streamCb(Counter, 'count', [true], { onEnd: (reason) => reasons.push(reason) })
  await net.run(items.next())
  await net.run(Promise.all([items.next(), items.return()]))
  expect(reasons).toEqual([])
})

it('throwing into a stream rejects with the error and stops the handler', async () => {
  const [caller, callee] = [await net.node(), await net.node()]
  await provideCounter(callee)
  await net.settled()
  const items = caller.streamCb('counter', 'count', [false])[Symbol.asyncIterator]()
  await net.run(items.next())
  const error = new Error('the reader failed')
  await expect(items.throw?.(error)).rejects.toBe(error)
  await net.advance(150)
  expect(callee.inspect().rpc.handlers.inFlight).toBe(0)
  expect(await net.run(items.next())).toMatchObject({ done: true })
})
