/** The error of a call names its cause, also if that cause is several hops away. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type RpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
let web: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  web = await startNode()
})
afterEach(() => net.close())

async function startNode(local: 'reference' | 'clone' = 'reference'): Promise<ShoalNode> {
  const node = await net.node({ local })
  node.on('fault', () => {})
  return node
}

async function failureOf(answer: () => Promise<unknown>): Promise<RpcError> {
  await net.settled()
  return net.run(
    answer().then(
      () => expect.unreachable(),
      (error) => error,
    ),
  )
}

const declined = (): never => {
  throw Object.assign(new Error('declined'), { code: 'DECLINED', data: { left: 3 } })
}

describe.each(['remote', 'reference', 'clone'] as const)('through two hops with %s calls', (passing) => {
  async function checkout(charge: (() => unknown) | undefined, rethrow = (error: RpcError): unknown => error) {
    const shared = passing === 'remote' ? undefined : await startNode(passing)
    const [shop, orders, payments] = [shared ?? web, shared ?? (await startNode()), shared ?? (await startNode())]
    if (charge !== undefined) await payments.provide('payments', { charge })
    const place = () => orders.callCb('payments', 'charge', [], { timeout: 500 })
    await orders.provide('orders', { place: () => place().catch((error) => Promise.reject(rethrow(error))) })
    await shop.provide('shop', { checkout: () => shop.callCb('orders', 'place', []) })
    return failureOf(() => (shared ?? orders).callCb('shop', 'checkout', []))
  }

  it.each([
    ['is absent', undefined, 'NO_INSTANCES', 'no'],
    ['hangs', () => net.sleep(5_000), 'DEADLINE_EXCEEDED', 'maybe'],
  ])('error.remote says whether a service that %s has run', async (_state, charge, code, executed) => {
    const error = await checkout(charge)
    expect([error.code, error.executed]).toEqual(['REMOTE', 'yes'])
    const call = { service: 'payments', method: 'charge', executed }
    expect(error.remote).toEqual({ name: 'RpcError', message: expect.any(String), code, ...call })
  })

  it('error.remote keeps the fields of the original error, and adds its call', async () => {
    const original = { name: 'Error', message: 'declined', code: 'DECLINED', data: { left: 3 } }
    const call = { service: 'payments', method: 'charge', executed: 'yes' }
    expect((await checkout(declined)).remote).toEqual({ ...original, ...call })
  })

  it('the fields of the call do not become data if a handler throws error.remote itself', async () => {
    const orders = await startNode()
    await orders.provide('ledger', { book: () => orders.callCb('absent', 'get', []) })
    const { remote } = await checkout(
      () => orders.callCb('ledger', 'book', []),
      (error) => error.remote,
    )
    expect(remote).toMatchObject({ service: 'absent', executed: 'no' })
    expect(remote).not.toHaveProperty('data')
  })
})

it("error.remote names no call if the handler's own code has failed", async () => {
  await (await startNode()).provide('payments', { charge: declined })
  const { remote } = await failureOf(() => web.callCb('payments', 'charge', []))
  expect(Object.keys(remote ?? {})).toEqual(['name', 'message', 'code', 'data'])
})

it.each([{}, { NO_INSTANCES: 409 }])('the gateway does not name the nested call, with errors: %j', async (errors) => {
  const Orders = defineService(
    'orders',
    { version: '1.0.0' },
    { place: method({ http: { route: 'POST /', errors }, input: z.void() }) },
  )
  await web.provide(Orders, { place: () => web.callCb('payments', 'charge', []) as Promise<void> })
  const response = await net.run(createGateway(web, [Orders]).fetch(new Request('http://shop/', { method: 'POST' })))
  const problem = await response.json()
  expect(problem).toMatchObject({ executed: 'yes' })
  expect(JSON.stringify(problem)).not.toMatch(/payments|charge|"no"/)
})

it.each(['node', 'client'] as const)('NO_INSTANCES on a %s counts failed and paused instances', async (kind) => {
  const healthCheck = (): never => {
    throw new Error('the password hunter2 is wrong')
  }
  for (const options of [{ healthCheck }, { healthCheck }, { paused: true }])
    await (await startNode()).provide('stock', { count: () => 1 }, options)
  await net.advance(30_000)
  const caller = await net[kind]()
  const { code, message } = await failureOf(() => caller.stub<{ count(): number }>('stock', { retries: 0 }).count())
  expect(code).toBe('NO_INSTANCES')
  expect(message).toMatch(/2 of its instances failed .* 1 is paused; run 'shoal doctor'/)
  expect(message).not.toContain('hunter2')
})

it.each([
  [5_000, / \(timeout: 99\d ms, inherited from the calling handler\)$/],
  [300, / \(timeout: 300 ms\)$/],
])('DEADLINE_EXCEEDED says whether a nested call with a timeout of %i ms inherited its deadline', async (ms, text) => {
  const orders = await startNode()
  let message = ''
  await web.provide('payments', { charge: () => net.sleep(3_000) })
  const place = () =>
    orders.callCb('payments', 'charge', [], { timeout: ms }).catch((error) => (message = error.message))
  await orders.provide('orders', { place })
  await net.settled()
  web.callCb('orders', 'place', [], { timeout: 1_000 }).catch(() => {})
  await net.until(() => message !== '')
  expect(message).toMatch(text)
})
