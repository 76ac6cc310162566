/** Jobs whose signal is aborted by a shutdown. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { runOnce, type WorkContext } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let faults: Error[]

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  faults = []
})
afterEach(() => net.close())

async function start(): Promise<ShoalNode> {
  const node = await net.node()
  node.on('fault', (fault) => faults.push(fault))
  return node
}

/** Shuts a node down while it runs a job, for which a second node has called `runOnce` too. */
async function interrupt(job: (context: WorkContext) => Promise<string>, retry = true) {
  const [first, second] = [await start(), await start()]
  await net.run(Promise.all([first, second].map((node) => runOnce(node, `join:${node.name}`, () => {}))))
  await net.settled()
  const interrupted = runOnce(first, 'export:1', job, { retry })
  await net.advance(200)
  const standby = runOnce(second, 'export:1', job, { retry })
  await net.advance(200)
  await net.run(first.shutdown())
  return net.run(Promise.all([interrupted, standby]))
}

async function exportPages({ signal }: WorkContext): Promise<string> {
  for (let page = 0; page < 20 && !signal.aborted; page++) await net.sleep(100)
  return signal.aborted ? 'some pages' : 'all pages'
}

it('lets another node repeat a job that returns at the abort', async () => {
  expect(await interrupt(exportPages)).toEqual([
    { ran: false, reason: 'aborted', message: expect.stringContaining('runs it again') },
    { ran: true, value: 'all pages' },
  ])
})

it('reports NOT_RUN for such a job without retry, and gives the remedy', async () => {
  const [result] = await interrupt(exportPages, false)
  expect(result).toEqual({ ran: false, reason: 'aborted', message: expect.stringContaining("set 'retry'") })
  expect(faults).toMatchObject([{ code: 'NOT_RUN', reason: 'aborted' }])
})

it('does not repeat a job that never reads its signal and finishes during the drain', async () => {
  const results = await interrupt(() => net.sleep(2_000).then(() => 'all pages'))
  expect(results).toEqual([{ ran: true, value: 'all pages' }, { ran: false }])
})
