/** What a caller receives when a handler throws a copy of the error of a nested call. */
import { describe, expect, it } from 'vitest'
import type { RpcError } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

describe.each(['local', 'remote'])('a %s handler that throws', (placement) => {
  async function receivedFor(copy: (error: RpcError) => unknown) {
    await using net = createTestNetwork()
    const shop = await net.node({ name: 'shop' })
    const web = placement === 'local' ? shop : await net.node({ name: 'web' })
    await shop.provide('bank', { charge: () => Promise.reject(new Error('declined')) })
    await shop.provide('payments', { pay: () => shop.callCb('bank', 'charge', []) })
    await shop.provide('orders', {
      place: () => shop.callCb('payments', 'pay', []).catch((error) => Promise.reject(copy(error))),
    })
    await net.settled()
    return await net.run(web.callCb('orders', 'place', []).catch((error) => error.remote))
  }

  it.each([
    ['the error', (error: RpcError) => ({ ...error, status: 402 }), 'payments'],
    ['error.remote', (error: RpcError) => ({ ...error.remote, status: 402 }), 'bank'],
  ])('a copy of %s sends its extra fields as data, and names the nested call', async (_source, copy, service) => {
    expect(await receivedFor(copy)).toMatchObject({ service, data: { status: 402 } })
  })

  it.each([
    ['the error', (error: RpcError) => error],
    ['an unchanged copy of error.remote', (error: RpcError) => ({ ...error.remote })],
  ])('%s sends no data', async (_source, copy) => {
    const remote = await receivedFor(copy)
    expect(remote).toMatchObject({ service: 'bank', message: 'declined' })
    expect(remote).not.toHaveProperty('data')
  })
})
