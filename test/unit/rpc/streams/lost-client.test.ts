/** A provider ends the streams of a client that is gone, and keeps those of callers that are only slow or paused. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type Client, currentCall, defineService, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../../src/testing/index.ts'

const Feed = defineService(
  'feed',
  { version: '1.0.0' },
  { ticks: stream<[everyMs: number], number>({ timeout: Number.POSITIVE_INFINITY, itemTimeout: 3_600_000 }) },
)

let net: TestNetwork
let signal: AbortSignal

beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

async function startProvider(options: TestNodeOptions = {}): Promise<void> {
  const node = await net.node(options)
  node.on('fault', () => {})
  await node.provide(Feed, {
    async *ticks(everyMs) {
      signal = currentCall()?.signal as AbortSignal
      for (let tick = 0; ; tick++) {
        yield tick
        await net.sleep(everyMs)
      }
    },
  })
}

async function open(caller: Pick<Client, 'stub'>, everyMs = 100): Promise<AsyncGenerator<number>> {
  await net.settled()
  const ticks = caller.stub(Feed).ticks(everyMs)
  await net.run(ticks.next())
  return ticks
}

it.each([100, 600_000])('ends a stream with an item every %i ms within a minute of losing its client', async (ms) => {
  await startProvider()
  const client = await net.client()
  await open(client, ms)
  net.partition([client])
  net.crash(client)
  expect(signal.aborted).toBe(false)
  await net.until(() => signal.aborted, { timeout: 60_000 })
})

it('keeps the stream of a client that reads nothing for five minutes', async () => {
  await startProvider()
  const ticks = await open(await net.client())
  await net.advance(300_000)
  expect([signal.aborted, await net.run(ticks.next())]).toEqual([false, { done: false, value: 1 }])
})

const PATIENT: TestNodeOptions = { tuning: { busyMs: 600_000 } }

it.each([
  ['a member', PATIENT, () => net.node(PATIENT), 120_000],
  ['a client with the debug profile', {}, () => net.client({ profile: 'debug' }), 120_000],
  ['a client of a provider with the debug profile', { profile: 'debug' }, () => net.client(), 120_000],
  ['a client', {}, () => net.client(), 25_000],
] as const)('keeps the stream of %s that is paused', async (_caller, options, startCaller, pauseMs) => {
  await startProvider(options)
  const caller = await startCaller()
  const ticks = await open(caller)
  net.freeze(caller)
  await net.advance(pauseMs)
  net.thaw(caller)
  await net.advance(15_000)
  expect([signal.aborted, await net.run(ticks.next())]).toEqual([false, { done: false, value: 1 }])
})
