/** Calls with low priority at a fixed `maxInFlight` limit, in virtual time. */
import { afterEach, expect, it } from 'vitest'
import { seededRandom } from '../../../../../src/base/random.ts'
import type { ShoalNode } from '../../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../../src/testing/index.ts'
import { sendLoad, shareOf } from '../../../../support/rpc/overload-scene.ts'

let net: TestNetwork
afterEach(() => net.close())

async function start(maxInFlight: number, work: (name: string) => Promise<void>) {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  await net.run((await net.node()).provide('shop', { work }, { maxInFlight }))
  const callers = [await net.node(), await net.node(), await net.node()] as const
  await net.settled()
  return callers
}

/** Runs workers that each send one low-priority call at a time. Resolves with the number of answers. */
async function runBatch(node: ShoalNode, workers: number, forMs: number, timeout = 60_000): Promise<number> {
  const until = net.now() + forMs
  let answered = 0
  const work = async (): Promise<void> => {
    for (; net.now() < until; answered++) await node.remote('shop', 'work', ['low'], { priority: 'low', timeout })
  }
  await Promise.all(Array.from({ length: workers }, work))
  return answered
}

it('gives each low-priority caller a similar share of the slots', async () => {
  const random = seededRandom(1)
  const callers = await start(2, () => net.sleep(50 + 100 * random()))
  const answers = await net.run(Promise.all(callers.map((node) => runBatch(node, 4, 5_000, 3_000))))
  expect(Math.min(...answers)).toBeGreaterThan(0.7 * Math.max(...answers))
})

it('starts a normal call before a low-priority call of the same connection that waited first', async () => {
  const started: string[] = []
  const [caller] = await start(1, (name) => {
    started.push(name)
    return net.sleep(500)
  })
  const batch = runBatch(caller, 3, 1)
  await net.advance(200)
  await net.run(Promise.all([batch, caller.remote('shop', 'work', ['normal'])]))
  expect(started).toEqual(['low', 'normal', 'low', 'low'])
})

it('leaves the slots to normal calls that are queued at their caller', async () => {
  const random = seededRandom(1)
  const callers = await start(4, () => net.sleep(50 + 100 * random()))
  const batches = Promise.all(callers.map((node) => runBatch(node, 4, 10_000)))
  const results = await net.run(sendLoad(net, [callers[0]], { perSecond: 38, forMs: 10_000, timeout: 1_000 }))
  expect(shareOf(results, /ok/)).toBeGreaterThan(0.99)
  await net.run(batches)
})

it('keeps an eighth of the slots free while low-priority calls of several callers wait', async () => {
  const running = { now: 0, peak: 0 }
  const callers = await start(8, async () => {
    running.peak = Math.max(running.peak, ++running.now)
    await net.sleep(200)
    running.now--
  })
  await net.run(Promise.all(callers.map((node) => runBatch(node, 8, 1_000))))
  expect(running.peak).toBe(7)
})
