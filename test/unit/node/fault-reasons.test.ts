/** Faults with the same code differ in their `reason`. The types and `test/docs/reference.test.ts` keep the list complete. */
import { afterEach, expect, it } from 'vitest'
import { isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
afterEach(() => net.close())

const fail = (): never => {
  throw new Error('broken')
}
const hang = (): Promise<never> => new Promise(() => {})

it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
  ['SERVICE_FAILED unhealthy', (node) => node.provide('a', {}, { healthCheck: () => false })],
  [
    'SERVICE_FAILED start-timeout',
    async (node) => (await node.provide('a', {}, { start: hang, startTimeout: 100, paused: true })).resume(),
  ],
  ['SERVICE_FAILED stop-timeout', async (node) => (await node.provide('a', {}, { stop: hang })).stop()],
  ['SERVICE_FAILED leave-hook-failed', (node) => Promise.all([node.onLeave(fail), node.leave()])],
  ['SERVICE_FAILED leave-hook-timeout', (node) => Promise.all([node.onLeave(hang), node.leave()])],
  ['SERVICE_FAILED handler-overdue', (node) => node.callCb('jobs', 'hang', [], { timeout: 100 })],
  ['REMOTE one-way-failed', (node) => node.callCb('jobs', 'fail', [], { oneWay: true })],
  ['REMOTE event-failed', (node) => node.subscribe('paid', fail).then(() => node.publish('paid', 1))],
])('a node emits the fault %s', async (expected, cause) => {
  net = createTestNetwork({ time: 'virtual' })
  const node = await net.node()
  await net.run(node.provide('jobs', { fail, hang }))
  const faults: string[] = []
  node.on('fault', (fault) => isShoalError(fault) && faults.push(`${fault.code} ${fault.reason}`))
  cause(node).catch(() => {})
  await net.until(() => faults.length > 0)
  expect(faults[0]).toBe(expected)
})
