/** Events whose handlers publish events themselves, on one node and between several, in virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let a: ShoalNode
let b: ShoalNode

beforeEach(async () => {
  net = createTestNetwork()
  a = await net.node({ name: 'a' })
  b = await net.node({ name: 'b' })
})
afterEach(() => net.close())

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/** Runs `turns` turns of the event loop, and returns in how many of them `count` grew by more than `max`. */
async function countBusyTurns(turns: number, max: number, count: () => number): Promise<number> {
  let busyTurns = 0
  for (let n = 0; n < turns; n++) {
    const before = count()
    await turn()
    if (count() - before > max) busyTurns++
  }
  return busyTurns
}

describe('a handler on the publisher’s node', () => {
  it('does not run synchronously inside publish(), and receives events in order', async () => {
    const received: unknown[] = []
    await a.subscribe('tick', (n) => void received.push(n))
    const numbers = Array.from({ length: 2_000 }, (_, n) => n)
    const published = numbers.map((n) => a.publish('tick', n))
    expect(received).toEqual([])
    expect(new Set(await net.run(Promise.all(published)))).toEqual(new Set([1]))
    expect(received).toEqual(numbers)
  })

  it('receives events that were published before its node began to leave', async () => {
    const received: unknown[] = []
    await a.subscribe('bye', (n) => void received.push(n))
    const published = a.publish('bye', 1)
    await net.run(a.leave())
    expect(await published).toBe(1)
    expect(received).toEqual([1])
  })
})

describe('an event that triggers itself', () => {
  it.each([
    ['directly', ['loop'], 'loop'],
    ['through another event', ['ping', 'pong'], 'ping'],
    ['through a catch-all pattern', ['**'], 'loop'],
  ])('%s does not starve the event loop, and stops when it is unsubscribed', async (_how, patterns, first) => {
    let count = 0
    const subscriptions = await Promise.all(
      patterns.map((pattern, at) =>
        a.subscribe(pattern, async () => {
          count++
          const next = patterns[(at + 1) % patterns.length] as string
          await a.publish(next === '**' ? 'loop' : next)
        }),
      ),
    )
    void a.publish(first)
    expect(await countBusyTurns(8, 1_000, () => count)).toBe(0)
    expect(count).toBeGreaterThan(20)
    await net.run(Promise.all(subscriptions.map((each) => each.stop())))
    const ended = count
    await countBusyTurns(10, 0, () => count)
    expect(count).toBe(ended)
  })

  it('across two nodes stops when one of the nodes leaves', async () => {
    let count = 0
    const answer = (node: ShoalNode, next: string) => async (): Promise<void> => {
      count++
      await net.sleep(1)
      await node.publish(next)
    }
    await a.subscribe('ping', answer(a, 'pong'))
    await b.subscribe('pong', answer(b, 'ping'))
    await net.settled()
    void a.publish('ping')
    await net.advance(100)
    expect(count).toBeGreaterThan(20)
    await net.run(b.leave())
    const ended = count
    await net.advance(100)
    expect(count - ended).toBeLessThanOrEqual(1)
  })

  it('causes one fault for each event name in the loop', async () => {
    const faults: Error[] = []
    a.on('fault', (fault) => faults.push(fault))
    const subscription = await a.subscribe('ping', () => a.publish('pong'))
    await a.subscribe('pong', () => a.publish('ping'))
    void a.publish('ping')
    while (faults.length < 2) await turn()
    await countBusyTurns(5, 0, () => 0)
    await net.run(subscription.stop())
    expect(faults.map(({ message }) => message).sort()).toEqual([
      expect.stringContaining("a subscriber of 'ping' published 'pong' after a chain of 1000 events in 10 s"),
      expect.stringContaining("a subscriber of 'pong' published 'ping' after a chain of 1000 events in 10 s"),
    ])
  })

  it('is tracked across nodes and through intermediate calls', async () => {
    const causes: unknown[] = []
    const recordChainLength = (): unknown => causes.push(currentCall()?.headers['shoal-causes']?.split(' ')[0])
    await b.provide('jobs', { run: () => b.publish('three') })
    await a.subscribe('one', () => a.publish('two'))
    await b.subscribe('two', () => recordChainLength() && b.callCb('jobs', 'run', []))
    await a.subscribe('three', recordChainLength)
    await net.settled()
    await net.run(a.publish('one'))
    await net.advance(1_000)
    expect(causes).toEqual(['1', '2'])
  })
})
