/** A call whose only instance is unresponsive fails over once. When it returns to that instance, it waits there. */
import { expect, it } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it.each(['before', 'just after'])(
  'a call to a partitioned instance is not retried in a loop, %s the node has subscribed',
  async (when) => {
    const net = createTestNetwork()
    try {
      const shop = await net.node({ name: 'shop' })
      const web = await net.node({ name: 'web' })
      await shop.provide('jobs', { work: () => 1 })
      await web.waitForServices(['jobs'])
      if (when === 'just after') await net.run(web.subscribe('orders.placed', () => {}))
      net.partition([shop])
      const call = web.callCb('jobs', 'work', [], { timeout: 3_000 }).catch(({ executed }) => executed)
      await net.advance(2_000)
      expect(web.inspect().rpc.peers.peers.map(({ calls }) => calls)).toEqual([expect.toSatisfy((calls) => calls < 5)])
      await net.advance(1_500)
      expect(await call).toBe('no')
    } finally {
      await net.close()
    }
  },
)
