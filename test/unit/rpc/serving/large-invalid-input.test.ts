/** Every path that validates input from elsewhere stops early in a large invalid value. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, event, method } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
/** The number of issues that the schema has built. */
let issues: number
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  issues = 0
})
afterEach(() => net.close())

const input = z.object({ rows: z.array(z.object({ id: z.number({ error: () => `issue ${++issues}` }) })) })
const Sales = defineService(
  'sales',
  { version: '1.0.0', versions: 'any' },
  { add: method({ http: 'POST /', input }), added: event({ input }) },
)
const INVALID = { rows: Array.from({ length: 30_000 }, () => ({})) }

const start = async (options?: { readonly local?: 'reference' }) => (await net.node(options)).on('fault', () => {})

it.each(['remote', 'copy', 'reference'] as const)('a provider builds few issues for a %s call', async (kind) => {
  const provider = await start(kind === 'reference' ? { local: kind } : {})
  const caller = kind === 'remote' ? await start() : provider
  await net.run(provider.provide(Sales, { add: () => {} }))
  await net.settled()
  await expect(net.run(caller.stub(Sales).add(INVALID as never))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect(issues).toBeLessThan(100)
})

it.each([
  ['a provider without the contract', 'sales', JSON.stringify(INVALID)],
  ['a body with an inexact number', Sales, `{"other":12345678901234567890,${JSON.stringify(INVALID).slice(1)}`],
])('the gateway builds few issues for %s', async (_case, service, body) => {
  const node = await start()
  await net.run(node.provide(service as string, { add: () => {} }))
  const request = new Request('http://shop.test/', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  })
  const response = await net.run(createGateway(node, [Sales]).fetch(request))
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('["rows",0,"id"]')])
  expect(issues).toBeLessThan(100)
})

it('a subscriber with validate builds few issues', async () => {
  const [publisher, subscriber] = [await start(), await start()]
  await net.run(subscriber.subscribe(Sales.events.added, () => {}, { validate: true }))
  await net.settled()
  await net.run(publisher.publish('sales.added', INVALID))
  await net.advance(100)
  expect(issues).toBeGreaterThan(0)
  expect(issues).toBeLessThan(100)
})
