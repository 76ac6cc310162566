/** The limits for events in a container that is smaller than the heap limit. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { ShoalNode, SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { type Container, simulateContainer } from '../../support/observability/container.ts'

const FULL = { usedMib: 250, reportedMib: 256 }
const ROOMY = { usedMib: 100, reportedMib: 256 }
const EVENTS = 200
const page = new Uint8Array(64 * 1024)

let net: TestNetwork
let received: number
beforeEach(() => {
  net = createTestNetwork({ seed: 1 })
  received = 0
})
afterEach(async () => {
  vi.restoreAllMocks()
  await net.close()
})

async function startPublisher(container: Container, options?: SubscribeOptions): Promise<ShoalNode> {
  simulateContainer(container)
  const [publisher, subscriber] = [await net.node({ name: 'scanner' }), await net.node({ name: 'archive' })]
  for (const node of [publisher, subscriber]) node.on('fault', () => {})
  await net.run(subscriber.subscribe('scan', () => void received++, options))
  await net.advance(2_000)
  return publisher
}

/** Returns the number of rejected events. */
async function publishDuringFreeze(publisher: ShoalNode): Promise<number> {
  let rejected = 0
  net.freeze('archive')
  for (let n = 0; n < EVENTS; n++) await net.run(publisher.publish('scan', page).catch(() => rejected++))
  net.thaw('archive')
  await net.advance(40_000)
  return rejected
}

const GROUP = { group: 'archive', retries: 3 }

it.each([undefined, GROUP])('a publisher with free memory keeps the events of a frozen node (%j)', async (group) => {
  const publisher = await startPublisher(ROOMY, group)
  expect([await publishDuringFreeze(publisher), received]).toEqual([0, EVENTS])
})

it('a publisher in a full container drops events for a frozen node, and counts them as lost', async () => {
  const publisher = await startPublisher(FULL)
  await publishDuringFreeze(publisher)
  expect(received).toBeLessThan(EVENTS / 2)
  expect(publisher.inspect().events.lost).toBe(EVENTS - received)
})

it('a publisher in a full container rejects events for a frozen group with retries', async () => {
  const publisher = await startPublisher(FULL, GROUP)
  expect(await publishDuringFreeze(publisher)).toBe(EVENTS - received)
  expect(received).toBeLessThan(EVENTS / 2)
})

it('a publisher in a full container still delivers events to a healthy group beside a full group', async () => {
  const publisher = await startPublisher(FULL, GROUP)
  const stuck = await net.node({ name: 'stuck' })
  await net.run(stuck.subscribe('mail', () => {}, { group: 'mailer', retries: 3 }))
  await net.advance(2_000)
  net.freeze(stuck)
  const burst = Promise.all(Array.from({ length: EVENTS }, () => publisher.publish('mail', page)))
  await expect(net.run(burst)).rejects.toThrow('near the memory limit of its container')
  for (let n = 0; n < EVENTS; n++) {
    await net.run(publisher.publish('scan', page))
    await net.advance(10)
  }
  expect(received).toBe(EVENTS)
})

it('a publisher above a soft limit keeps the events of a frozen group', async () => {
  const publisher = await startPublisher({ usedMib: 250, reportedMib: 128 }, GROUP)
  expect([await publishDuringFreeze(publisher), received]).toEqual([0, EVENTS])
})
