/** Event handlers that publish events: the cases that need thousands of events. */
import { setImmediate as turn } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let a: ShoalNode

beforeEach(async () => {
  net = createTestNetwork()
  a = await net.node({ name: 'a' })
})

afterEach(() => net.close())

describe('an event that triggers itself', () => {
  it('several times per delivery is limited by the queue size, and the excess is refused', async () => {
    let isOver = false
    const subscription = await a.subscribe('loop', () => {
      for (let n = 0; n < 20 && !isOver; n++) void a.publish('loop')
    })
    void a.publish('loop')
    while (a.inspect().events.refused === 0) await turn()
    isOver = true
    expect(a.inspect().rpc.handlers.inFlight).toBeLessThanOrEqual(10_001)
    await net.run(subscription.stop())
  })
})

describe('the loop detector', () => {
  it('reports no fault for a long but slow chain, or for many events from one handler', async () => {
    const faults: Error[] = []
    a.on('fault', (fault) => faults.push(fault))
    let count = 0
    await a.subscribe('next', async () => {
      await net.sleep(20)
      if (++count < 2_000) void a.publish('next')
    })
    await a.subscribe('import', async () => {
      for (let n = 0; n < 2_000; n++) await a.publish('row', n)
    })
    void a.publish('next')
    void a.publish('import')
    await net.advance(45_000)
    expect(count).toBe(2_000)
    expect(faults).toEqual([])
  })
})
