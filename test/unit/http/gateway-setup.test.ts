/** Which routes and options a gateway accepts. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.js'
import { defineService, method, type ShoalNode } from '../../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

const VERSION = { version: '1.0.0' }
const Shop = defineService('shop', VERSION, {
  find: method({ http: 'GET /find', input: z.object({ id: z.string() }) }),
  ping: method({ http: 'GET /ping' }),
})

let net: TestNetwork
let node: ShoalNode
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  node = await net.node()
})
afterEach(() => net.close())

it('createGateway refuses timeout: 0 in a method only if the method has a route', () => {
  const Logs = defineService('logs', VERSION, { add: method({ timeout: 0 }) })
  const Jobs = defineService('jobs', VERSION, { start: method({ http: 'POST /jobs', input: z.void(), timeout: 0 }) })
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
