/** `publish` and `subscribe` use their options as they were given, even if the caller reuses the objects at once. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { currentCall, defineService, event, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const SILENT = { debug() {}, info() {}, warn() {}, error() {} }
const TENANTS = Array.from({ length: 16 }, (_, index) => `tenant-${index}`)
const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  { placed: event({ input: z.string().refine(async () => true) }) },
)

let net: TestNetwork
let publisher: ShoalNode
let received: string[]
beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  publisher = await net.node({ logger: SILENT })
  received = []
})
afterEach(() => net.close())

function subscribe(node: ShoalNode, group = 'audit'): Promise<unknown> {
  const record = (data: unknown): void => void received.push(`${data}:${currentCall()?.headers['tenant']}`)
  return node.subscribe('orders.placed', record, { group })
}

/** Publishes one event for each tenant with the same object of headers, and checks what the subscriber has received. */
async function expectOwnTenants(ref: string | typeof Orders.events.placed = 'orders.placed'): Promise<void> {
  const headers = {}
  const publish = (tenant: string) =>
    publisher.publish(ref as string, tenant, { headers: Object.assign(headers, { tenant }) })
  await net.run(Promise.all(TENANTS.map(publish)))
  expect(received.toSorted()).toEqual(TENANTS.map((tenant) => `${tenant}:${tenant}`).toSorted())
}

it('an event that fails over to another member keeps its headers', async () => {
  let refusals = 0
  await net.run(subscribe(await net.node({ authorize: () => ++refusals < 0, logger: SILENT })))
  await net.run(subscribe(await net.node()))
  await net.settled()
  await expectOwnTenants()
  expect(refusals).toBeGreaterThan(1)
})

it('an event that waits for a new local subscription keeps its headers', async () => {
  await Promise.all([subscribe(publisher), expectOwnTenants()])
})

it('an event with an asynchronous schema keeps its headers', async () => {
  await net.run(subscribe(await net.node()))
  await net.settled()
  await expectOwnTenants(Orders.events.placed)
})

it('publish waits for the groups that its list had at the call, and returns the receipt that it was asked for', async () => {
  await net.run(subscribe(await net.node()))
  await net.settled()
  const options = { handled: ['audit'], receipt: true as const }
  const publishing = publisher.publish(Orders.events.placed, 'red', options)
  options.handled[0] = 'mailer'
  Object.assign(options, { receipt: false })
  expect(await net.run(publishing)).toMatchObject({ groups: ['audit'] })
})

it.each([
  ['one event', (options: { group: string }) => publisher.subscribe('orders.placed', () => {}, options)],
  ['a contract', (options: { group: string }) => publisher.subscribe(Orders, { placed() {} }, options)],
])('a subscription to %s reports the group that it has joined', async (_what, start) => {
  const options = { group: 'audit' }
  const subscribing = start(options)
  options.group = 'mailer'
  expect((await net.run(subscribing)).group).toBe('audit')
})
