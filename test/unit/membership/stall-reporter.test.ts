/** The fault `STALLED` reports single pauses and sustained event-loop lag separately. */
import { expect, it } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import { isShoalError } from '../../../src/base/errors.ts'
import { seededRandom } from '../../../src/base/random.ts'
import { faultOf } from '../../../src/membership/fault.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

/** A turn of the event loop may take this long before it counts as delayed. */
const TOLERANCE_MS = 5

/** Returns the `STALLED` messages of a node whose event loop is delayed by these times in consecutive turns. */
async function faultsAfterTurns(delaysMs: readonly number[]): Promise<string[]> {
  const pace = new VirtualTime()
  const network = new MemoryNetwork(
    pace.clock,
    new SimulatedLinks({ latencyMs: 0, jitterMs: 0, loss: 0 }, seededRandom(1)),
  )
  const turnsMs: number[] = []
  let blockedMs = 0
  const clock: Clock = {
    ...pace.clock,
    monotonicMs: () => pace.clock.monotonicMs() + blockedMs,
    setImmediate: (callback) => {
      blockedMs += turnsMs.shift() ?? 0
      return pace.clock.setImmediate(callback)
    },
  }
  const runtime = { clock, random: seededRandom(1), sockets: new MemoryHost(network, new Map(), '10.0.0.1') }
  const node = await startNode({ cluster: 'test', bind: '10.0.0.1:7946', rpc: { advertise: '10.0.0.1' } }, runtime)
  const messages: string[] = []
  node.on('fault', (fault) => {
    if (isShoalError(fault, 'STALLED')) messages.push(fault.message)
  })
  await pace.advance(2_000)
  turnsMs.push(...delaysMs.map((ms) => ms + TOLERANCE_MS))
  await pace.advance(5_000)
  await node.close()
  return messages
}

it('reports many slow turns as sustained lag, with the longest single pause and the total time', async () => {
  const messages = await faultsAfterTurns([295, 295, 795, 295, 295])
  expect(messages).toHaveLength(1)
  expect(messages[0]).toMatch(
    /^sustained event-loop lag: the longest single pause was 795 ms, but the event loop was slow for 200\d ms/,
  )
})

it('reports nothing for slow turns that take less than a second together', async () => {
  expect(await faultsAfterTurns([300, 300, 300])).toEqual([])
})

it('reports a long pause without adding the slow turns around it', async () => {
  expect(await faultsAfterTurns([300, 2_000, 300])).toEqual([expect.stringContaining('was blocked for 2000 ms')])
})

it('reports a further pause in a series only if it is the longest so far', async () => {
  expect(await faultsAfterTurns([1_500, 1_200, 9_000, 1_500])).toEqual([
    expect.stringContaining('was blocked for 1500 ms'),
    expect.stringContaining('was blocked for 9000 ms'),
  ])
})

it('blames sustained lag on garbage collection only if that took at least half of the total time', () => {
  const messageFor = (gcMs: number): string | undefined =>
    faultOf({ kind: 'stalled', ms: 300, laggedMs: 8_000 }, undefined, gcMs)?.message
  expect(messageFor(4_000)).toContain('Garbage collection took 4000 ms')
  expect(messageFor(300)).toContain('more work than CPU time')
})

it.each([{}, { laggedMs: 2_000 }])('advises a larger heap only if the heap is at least half full (%j)', (lag) => {
  const messageFor = (heapUsed: number): string | undefined =>
    faultOf({ kind: 'stalled', ms: 2_000, ...lag }, undefined, 1_500, heapUsed)?.message
  expect(messageFor(0.9)).toContain('--max-old-space-size')
  expect(messageFor(0.01)).toContain('the heap is only 1% full')
  expect(messageFor(0.01)).not.toContain('--max-old-space-size')
})
