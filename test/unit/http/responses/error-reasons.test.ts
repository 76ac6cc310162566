/** The add-ons and events decide by error codes and structured fields, so that the wording of messages can change. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { problemOfCall } from '../../../../src/http/responses/problem.ts'
import { type Route, routesOf } from '../../../../src/http/routes.ts'
import { defineService, method, RpcError } from '../../../../src/index.ts'
import { runOnce } from '../../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

describe('the HTTP status of a call that authorize rejected', () => {
  const [route] = routesOf([defineService('orders', { version: '1.0.0' }, { list: method({ http: 'GET /orders' }) })])
  const DENIED = "node 'shop' does not allow orders.list to 'gateway'"
  const statusOf = async (message: string, reason?: string): Promise<number> =>
    (await problemOfCall(new RpcError('UNAUTHORIZED', message, { executed: 'no', reason }), route as Route, 'gateway'))
      .status

  it('follows the reason, whatever the message says', async () => {
    expect(await statusOf('a reworded message', '401 no token')).toBe(401)
    expect(await statusOf(`${DENIED}: 401`, 'not an admin')).toBe(403)
  })

  it('follows the message if the error has no reason', async () => {
    expect(await statusOf(`${DENIED}: 401 no token`)).toBe(401)
    expect(await statusOf(`${DENIED}: order 401 is not yours`)).toBe(403)
    expect(await statusOf(DENIED)).toBe(403)
  })
})

describe('runOnce on a node that is alone', () => {
  it.each([
    ['runs if its seed leads back to the node itself', { reason: 'no-other-node' }, true],
    ['does not run if its seed has not replied', { reason: 'no-reply' }, false],
    ['does not run if its seed failed without a reason', {}, false],
  ] as const)('%s, whatever the message says', async (_result, fields, ran) => {
    const node = await net.node({ name: 'a' })
    node.on('fault', () => {})
    const state = node.inspect()
    const seeds = [{ seed: 'balancer:7946', address: '10.0.0.1:7946', error: 'a reworded message', ...fields }]
    vi.spyOn(node, 'inspect').mockReturnValue({ ...state, membership: { ...state.membership, seeds } })
    expect(await net.run(runOnce(node, 'job', () => {}))).toMatchObject({ ran })
  })
})

describe('the reason of an EVENT_LOST fault', () => {
  it.each([
    ['not-delivered', 'a subscriber is at its concurrency limit', { maxInFlight: 1 }],
    ['given-up', 'the retries of a group are used up', { group: 'mailer', retries: 1 }],
  ])('is %s when %s', async (reason, _condition, options) => {
    const [shop, mailer] = [await net.node({ name: 'shop' }), await net.node({ name: 'mailer' })]
    const faults: unknown[] = []
    shop.on('fault', (fault) => faults.push(fault))
    const failSlowly = (): Promise<never> => net.sleep(100).then(() => Promise.reject(new Error('no mail server')))
    await net.run(mailer.subscribe('order.placed', failSlowly, options))
    await net.advance(2_000)
    await net.run(Promise.all([shop.publish('order.placed', 1), shop.publish('order.placed', 2)]))
    await net.advance(5_000)
    expect(faults).toMatchObject([{ code: 'EVENT_LOST', reason }])
  })
})
