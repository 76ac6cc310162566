/** The fault for job IDs that a leaving node could not hand over. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Middleware, ShoalError, ShoalNode } from '../../../src/index.ts'
import { runOnce } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'

const NOT_HANDED_OVER = expect.stringMatching(/^old SERVICE_FAILED .*could not hand over.*may run again/)
let net: TestNetwork
let faults: string[]
let old: ShoalNode

async function start(name: string, options: TestNodeOptions = {}): Promise<ShoalNode> {
  const node = await net.node({ name, ...options })
  node.on('fault', (fault) => faults.push(`${name} ${(fault as ShoalError).code} ${fault.message}`))
  await net.settled()
  return node
}

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
  old = await start('old')
  await net.run(runOnce(old, 'report:monday', () => {}))
})
afterEach(() => net.close())

it('emits one fault if the other nodes refuse the IDs, even if a job ends during the leave', async () => {
  const refuse: Middleware = () => Promise.reject(new Error('no token'))
  await start('new', { use: [refuse] })
  void runOnce(old, 'report:tuesday', () => old.clock.sleep(1_000))
  await net.advance(100)
  await net.run(old.shutdown())
  expect(faults).toEqual([NOT_HANDED_OVER])
})

it.each([5_000, 0])('emits a fault if the other nodes are unreachable, with drain %i', async (drain) => {
  await start('new')
  net.partition([old])
  await net.run(old.shutdown({ drain }))
  expect(faults).toEqual([NOT_HANDED_OVER])
})

it('emits a fault if all other nodes have left', async () => {
  await net.run((await start('other')).shutdown())
  await net.run(old.shutdown())
  expect(faults).toEqual([NOT_HANDED_OVER])
})

it.each([5_000, 0])('emits a fault only when the last holder of the IDs leaves, with drain %i', async (drain) => {
  const holder = await start('holder')
  await net.run(old.shutdown())
  expect(faults).toEqual([])
  await start('unreachable')
  net.partition([holder])
  await net.run(holder.shutdown({ drain }))
  expect(faults).toEqual([expect.stringMatching(/^holder SERVICE_FAILED .*could not hand over.*'shoal.once'/)])
})

it.each([5_000, 0])('emits no fault if another node accepts the IDs, with drain %i', async (drain) => {
  const next = await start('new')
  await net.run(old.shutdown({ drain }))
  const { ran } = await net.run(runOnce(next, 'report:monday', () => {}))
  expect({ ran, faults }).toEqual({ ran: false, faults: [] })
})

it('emits no fault on a node that has always been alone', async () => {
  await net.run(old.shutdown())
  expect(faults).toEqual([])
})
