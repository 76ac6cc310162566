/** A hand-over to nodes whose `authorize` hook denies some of the events, in virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { defineService, event } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const { due } = defineService('invoices', { version: '1.0.0' }, { due: event<number>({ groups: ['billing'] }) }).events
let net: TestNetwork

beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

/** A publisher leaves with one held event for each tenant. The other nodes deny the tenants that start with `banned`. */
async function leaveWith(tenants: readonly string[], { hookMs = 0, adopters = 1 } = {}) {
  const deadLetters: unknown[] = []
  let offers = 0
  const publisher = await net.node()
  publisher.on('fault', () => {})
  publisher.onDeadLetter(({ data }) => deadLetters.push(data))
  for (let count = 0; count < adopters; count++) {
    const adopter = await net.node({
      authorize: async ({ method, headers }) => {
        if (method === 'adopt') offers++
        if (method === 'deliver' && hookMs > 0) await net.sleep(hookMs)
        return headers['tenant']?.startsWith('banned') !== true
      },
    })
    adopter.on('fault', () => {})
  }
  await net.settled()
  await net.run(Promise.all(tenants.map((tenant, index) => publisher.publish(due, index, { headers: { tenant } }))))
  const startedAt = net.now()
  await net.run(publisher.shutdown({ drain: 100 }))
  return { deadLetters, offers, ms: net.now() - startedAt }
}

const listOf = (length: number, tenantOf: (index: number) => string): string[] =>
  Array.from({ length }, (_, index) => tenantOf(index))

it.each([
  ['one event is denied', listOf(60, (index) => (index === 31 ? 'banned' : 'acme')), 0],
  ['a slow hook denies the first event', listOf(60, (index) => (index === 0 ? 'banned' : `tenant-${index}`)), 300],
  ['every second event is denied', listOf(60, (index) => (index % 2 === 0 ? `banned-${index}` : 'acme')), 0],
  ['the whole first batch is denied', listOf(300, (index) => (index < 270 ? 'banned' : 'acme')), 0],
])('turns only the denied events into dead letters if %s', async (_, tenants, hookMs) => {
  const { deadLetters } = await leaveWith(tenants, { hookMs })
  expect(deadLetters).toEqual(tenants.flatMap((tenant, index) => (tenant.startsWith('banned') ? [index] : [])))
})

it('does not split a denied batch whose events have the same headers', async () => {
  const single = await leaveWith(['banned'])
  await net.close()
  net = createTestNetwork({ latencyMs: 1 })
  const { offers } = await leaveWith(listOf(60, () => 'banned'))
  expect(offers).toBe(single.offers)
})

it('does not offer every event separately to a node that denies all of them', async () => {
  const { deadLetters, offers } = await leaveWith(listOf(250, (index) => `banned-${index}`))
  expect(deadLetters).toHaveLength(250)
  expect(offers).toBeLessThan(125)
})

it('limits the time of the shutdown if the slow hooks of several nodes deny all events', async () => {
  const tenants = listOf(60, (index) => `banned-${index}`)
  const { deadLetters, ms } = await leaveWith(tenants, { hookMs: 100, adopters: 3 })
  expect(deadLetters).toHaveLength(60)
  expect(ms).toBeLessThan(4_000)
})

it('limits the time of the shutdown if denied events are scattered over a long backlog', async () => {
  const tenants = listOf(250, (index) => (index % 5 === 0 ? `banned-${index}` : 'acme'))
  const { deadLetters, ms } = await leaveWith(tenants, { hookMs: 100 })
  expect(deadLetters.length).toBeLessThan(250)
  expect(ms).toBeLessThan(4_500)
})
