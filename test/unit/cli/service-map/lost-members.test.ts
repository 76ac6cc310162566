/** The map shows the crashed members of a consumer group. */
import { expect, it } from 'vitest'
import { LostInstances } from '../../../../src/cli/lost-instances.ts'
import { serviceMapOf } from '../../../../src/cli/service-map/service-map.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('lists a member that has died as lost', async () => {
  await using net = createTestNetwork()
  const [web, audit] = [await net.node({ name: 'web' }), await net.node({ name: 'audit-1' })]
  await audit.subscribe('orders.*', () => {}, { group: 'audit' })
  await net.settled()
  const losses = new LostInstances()
  losses.handleSnapshot(web.members(), web.getInstances('shoal.events'), net.now())
  net.crash(audit)
  await net.advance(5_000)
  losses.handleSnapshot(web.members(), web.getInstances('shoal.events'), net.now())
  const { vertices } = serviceMapOf({ members: web.members(), instances: [], rows: [], losses })
  expect(vertices).toMatchObject([{ id: 'group:audit', instances: [{ node: 'audit-1', status: 'lost' }] }])
})
