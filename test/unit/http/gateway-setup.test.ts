/** What a gateway reports about its routes and their providers, and which options it accepts. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.js'
import { defineService, isShoalError, method, type ShoalNode } from '../../../src/index.js'
import { ShoalServer } from '../../../src/nestjs/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

const VERSION = { version: '1.0.0' }
const Shop = defineService('shop', VERSION, {
  find: method({ http: 'GET /find', input: z.object({ id: z.string() }) }),
  ping: method({ http: 'GET /ping' }),
})
const handlers = { find: () => {}, ping: () => {} }

let net: TestNetwork
let node: ShoalNode
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  node = await net.node()
})
afterEach(() => net.close())

describe('a route with a schema', () => {
  function provideWithNest(provider: ShoalNode): Promise<unknown> {
    const server = new ShoalServer({ node: provider, provide: VERSION })
    for (const name of ['shop.find', 'shop.ping']) server.addHandler(name, async () => {})
    return new Promise((resolve) => server.listen(resolve))
  }

  it.each<[string, number, (provider: ShoalNode) => Promise<unknown>]>([
    ['has no contract', 1, (provider) => provider.provide('shop', handlers)],
    ['is a Nest server with a version', 1, provideWithNest],
    ['has the contract', 0, (provider) => provider.provide(Shop, handlers)],
  ])('whose provider starts later and %s causes %i fault(s)', async (_name, count, provide) => {
    // By default, a contract does not reach a provider that has no version.
    const node = await net.node({ versions: 'any' })
    const faults: Error[] = []
    node.on('fault', (fault) => isShoalError(fault, 'CONTRACT_MISMATCH') && faults.push(fault))
    const gateway = createGateway(node, [Shop])
    const get = async (path: string) => (await net.run(gateway.fetch(new Request(`http://shop.test${path}`)))).ok
    expect(await get('/find?id=1')).toBe(false)
    await net.run(provide(await net.node({ name: 'store' })))
    for (const path of ['/find?id=1', '/ping', '/find?id=2']) {
      await net.advance(2_000)
      expect(await get(path)).toBe(true)
    }
    const fault = { reason: 'unvalidated-route', message: expect.stringMatching(/'store'.*'GET \/find'/) }
    expect(faults).toMatchObject(Array(count).fill(fault))
  })
})

it('createGateway refuses timeout: 0 in a method only if the method has a route', () => {
  const Logs = defineService('logs', VERSION, { add: method({ timeout: 0 }) })
  const Jobs = defineService('jobs', VERSION, { start: method({ http: 'POST /jobs', timeout: 0 }) })
  expect(() => createGateway(node, [Shop, Logs])).not.toThrow()
  const message = expect.stringMatching(/'POST \/jobs' has timeout: 0.*set a timeout above 0/)
  expect(() => createGateway(node, [Shop, Jobs])).toThrow(
    expect.objectContaining({ code: 'INVALID_ARGUMENT', message }),
  )
})

it('the OpenAPI info can consist of proxies', async () => {
  const info = { title: 'Shop', version: '2.0.0', license: { name: 'MIT' } }
  const openapi = new Proxy({ ...info, license: new Proxy(info.license, {}) }, {})
  const gateway = createGateway(node, [Shop], { openapi })
  const response = await gateway.fetch(new Request('http://shop.test/openapi.json'))
  expect([await response.json(), gateway.openapi(openapi)]).toMatchObject([{ info }, { info }])
})
