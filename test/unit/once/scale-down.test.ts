/** All arbiters and their first successor leave together, so the last node gets their leases late. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { keepOne, runOnce, type WorkContext } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
/** Oldest first. */
let leaving: ShoalNode[]
let survivor: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  leaving = []
  for (let count = 0; count < 4; count++) {
    leaving.push(await net.node())
    await net.advance(10)
  }
  survivor = await net.node()
  survivor.on('fault', () => {})
  await net.settled()
})
afterEach(() => net.close())

const shutDown = (nodes: readonly ShoalNode[]) => Promise.all(nodes.map((node) => node.shutdown()))

/** Starts a worker on the oldest node, with all other nodes as standbys. Returns the log of its starts and stops. */
async function startWorker(stopMs: number): Promise<string[]> {
  const log: string[] = []
  const work = async ({ signal }: WorkContext): Promise<void> => {
    log.push('start')
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    await net.sleep(stopMs)
    log.push('stop')
  }
  for (const node of [...leaving, survivor]) await net.run(keepOne(node, 'indexer', work))
  await net.advance(3_000)
  return log
}

it('starts a worker on the last node only after the old worker has returned', async () => {
  const log = await startWorker(800)
  await net.run(shutDown([...leaving].reverse()))
  await net.advance(1_500)
  expect(log).toEqual(['start', 'stop', 'start'])
})

it.each([1, 4])('takes a stopped worker over without a fixed delay if %i of five nodes leave', async (count) => {
  const log = await startWorker(0)
  void shutDown(leaving.slice(0, count))
  await net.advance(200)
  expect(log).toEqual(['start', 'stop', 'start'])
})

it('does not repeat a finished job that the last node is asked for while the others leave', async () => {
  let runs = 0
  const payOut = (node: ShoalNode) => runOnce(node, 'payout:march', () => runs++)
  for (const node of [...leaving, survivor]) await net.run(payOut(node))
  await net.advance(3_000)
  const left = shutDown(leaving)
  const requests = Array.from({ length: 15 }, (_, ms) => net.sleep(ms).then(() => payOut(survivor)))
  await net.run(Promise.all([left, ...requests]))
  expect(runs).toBe(1)
})
