import { expect, it, onTestFinished } from 'vitest'
import { ShoalServer } from '../../../src/nestjs/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { countAnnouncedEntries } from '../../support/nodes/announced-entries.ts'

it('a server announces the subscriptions of all its event handlers in one list', async () => {
  const net = createTestNetwork({ latencyMs: 1 })
  onTestFinished(() => net.close())
  const node = await net.node()
  await node.subscribe('first', () => {})
  const entries = countAnnouncedEntries()
  const server = new ShoalServer({ node })
  for (let tenant = 0; tenant < 500; tenant++) server.addHandler(`tenant.${tenant}`, async () => {}, true)
  expect(await net.run(new Promise((resolve) => server.listen(resolve)))).toBeUndefined()
  expect(entries()).toBe(501)
})
