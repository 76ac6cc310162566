/** The option `onEnd` of `streamCb`, which reports why a stream ended without an error. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, type ShoalNode, type StreamEndReason, stream } from '../../../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.js'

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
        yield* node.stub(Counter).count(true)
        await service.resume()
      }
    },
  })
  expect(await net.run(read(node, 'relay', passes, () => service.pause()))).toEqual([...items, reason])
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
