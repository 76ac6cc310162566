/** Tests what nodes know while subscriptions and services constantly come and go. */
import { expect, it, onTestFinished } from 'vitest'
import type { Subscription } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { newRegistry, provideRunning } from '../../support/registry/registry-cluster.ts'
import { itInFullSuite } from '../../support/suite-size.ts'

itInFullSuite('all nodes know a new subscription within 1 s while others change 50 times a second', async () => {
  const net = createTestNetwork({ latencyMs: 20 })
  onTestFinished(() => net.close())
  const server = await net.node()
  const publishers = []
  for (let i = 0; i < 7; i++) publishers.push(await net.node())
  let users = 0
  let received = 0
  const logIn = (): Promise<Subscription> => server.subscribe(`user.${users++}.*`, () => received++)
  const online = await net.run(Promise.all(Array.from({ length: 100 }, logIn)))
  await net.settled()
  // The first event of a node waits for pending lists, which would hide a delay.
  await net.run(Promise.all(publishers.map((node) => node.publish('started', {}))))
  for (let second = 0; second < 3; second++) {
    const event = `user.${users}.mail`
    for (let i = 0; i < 25; i++) {
      online.push(await net.run(logIn()))
      await net.advance(20)
      void online.shift()?.stop()
      await net.advance(20)
    }
    for (const node of publishers) void node.publish(event, {})
  }
  await net.advance(1_000)
  expect(received).toBe(3 * publishers.length)
})

it('the registry remembers 2,000 services that are gone, and prefers those that the metrics ask about', () => {
  const registry = newRegistry('a')
  provideRunning(registry, 'users', 1)
  for (let i = 0; i < 2_500; i++) {
    provideRunning(registry, `room${i}`, 1)
    registry.withdraw(`room${i}`, 1)
    if (i % 100 === 0) expect(registry.isEnded('room0')).toBe(true)
  }
  const { seen } = registry.getServices()
  expect(seen).toHaveLength(2_001)
  expect(seen).toEqual(expect.arrayContaining(['users', 'room0', 'room2499']))
})
