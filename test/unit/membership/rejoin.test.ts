/** The time between a leave and a rejoin is no stall of the event loop. */
import { expect, it, onTestFinished } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'

it('a node that rejoins after a minute reports no stall or lag, and keeps its health score', async () => {
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  onTestFinished(() => net.close())
  const [seed, node] = [await net.node(), await net.node()]
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  await net.run(node.leave())
  await net.advance(60_000)
  await net.run(node.join([seed.address]))
  expect(node.inspect().membership).toMatchObject({ healthScore: 0, lagMs: expect.closeTo(0, -1) })
  await net.settled()
  expect(faults).toEqual([])
})
