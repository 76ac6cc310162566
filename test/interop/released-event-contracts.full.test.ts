/** Events and subscriptions in clusters with released versions, on real sockets. */
import { afterEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

const nodes: current.ShoalNode[] = []
afterEach(() => Promise.all(nodes.splice(0).map((node) => node.close())))

async function start(shoal: typeof current) {
  const node = await shoal.createNode({
    bind: '127.0.0.1:0',
    cluster: 'mixed',
    name: `node-${nodes.length}`,
    seeds: nodes.map(({ address }) => address),
  })
  nodes.push(node)
  const definition = shoal.event({
    input: z.string().transform(Number),
    ...(shoal === current && { groups: ['late'] }),
  })
  const { paid } = shoal.defineService('payments', { version: '1.0.0' }, { paid: definition }).events
  const received: number[] = []
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  await node.subscribe(paid, (amount) => void received.push(amount))
  return { node, paid, received, faults }
}

describe('an event with a transforming schema', () => {
  for (const release of WIRE_RELEASES) {
    it.skipIf(!isInHistory(release))(`travels to and from release ${release} without a warning`, async () => {
      const released = await start((await importRelease(release)) as typeof current)
      const today = await start(current)
      await until('both sides have received an event from the other', async () => {
        await released.node.publish(released.paid, '1')
        await today.node.publish(today.paid, '2')
        return today.received.includes(1) && released.received.includes(2)
      })
      expect([...released.faults, ...today.faults]).not.toContainEqual(
        expect.objectContaining({ code: 'CONTRACT_MISMATCH' }),
      )

      await today.node.shutdown({ drain: 0 })
      expect(released.node.inspect().events.adopted).toBeGreaterThan(0)
    })
  }
})

describe('a node that subscribes to many names and then makes a call', () => {
  for (const release of WIRE_RELEASES) {
    it.skipIf(!isInHistory(release))(`receives the event that release ${release} publishes in that call`, async () => {
      const { node: released } = await start((await importRelease(release)) as typeof current)
      await released.provide('jobs', { run: (name: string) => released.publish(name) })
      const { node: today } = await start(current)
      await today.waitForServices(['jobs'])
      const received: string[] = []
      for (let tenant = 0; tenant < 300; tenant++)
        await today.subscribe(`tenant.${tenant}`, (_data, event) => void received.push(event))
      await today.callCb('jobs', 'run', ['tenant.299'])
      await until('the event has arrived', () => received.length > 0)
      expect(received).toEqual(['tenant.299'])
    })
  }
})
