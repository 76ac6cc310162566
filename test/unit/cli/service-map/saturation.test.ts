/** The service map distinguishes handlers that hang from calls that stay open by design. Virtual time. */
import { expect, it } from 'vitest'
import { defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { askMap } from '../../../sim/diagnostics/incident-tools.ts'

const ignore = (): void => {}
const Cart = defineService('cart', { version: '1.0.0' }, { add: method({ maxInFlight: 5 }), poll: method() })

it.each([
  { culprit: 'users', polls: 30, hanging: 0 },
  { culprit: 'cart', polls: 0, hanging: 4 },
])('blames $culprit if the saturated cart has $polls long polls and $hanging hanging handlers', async (scenario) => {
  await using net = createTestNetwork()
  const [cart, users, web] = [await net.node(), await net.node(), await net.node()]
  let started = 0
  await users.provide('users', { get: () => net.sleep(600) })
  await cart.provide(Cart, {
    add: async () => void (await (started++ < scenario.hanging ? net.sleep(9_000) : cart.callCb('users', 'get', []))),
    poll: () => net.sleep(9_000),
  })
  await net.settled()
  for (let poll = 0; poll < scenario.polls; poll++) web.stub(Cart).poll().catch(ignore)
  const add = () => web.stub(Cart, { timeout: 2_000 }).add()
  for (let ms = 0; ms < 7_000; ms += 70) net.sleep(ms).then(add).catch(ignore)
  await net.advance(3_000)
  expect(await askMap(net, web)).toMatchObject({ name: scenario.culprit })
})
