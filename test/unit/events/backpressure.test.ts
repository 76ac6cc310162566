/** What `publish` does when the queues of a publisher with a small heap are full, and a subscriber is only slow. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { PublishOptions, ShoalNode, SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { simulateContainer } from '../../support/observability/container.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void

const HEAP_MIB = 8
const EVENT_BYTES = 64 * 1024
/** Pending calls and queues together hold about 32 events for two nodes, and the reserve holds about 60 more. */
const BURST = 70

interface Scan {
  readonly n: number
  readonly page: Uint8Array
}

interface Subscriber {
  readonly node: ShoalNode
  readonly received: number[]
  /** How long the node takes to accept each event, one after another. */
  acceptMs: number
}

let net: TestNetwork
let publisher: ShoalNode
let losses: string[]
let fast: Subscriber
let slow: Subscriber

beforeEach(async () => {
  // V8 has already read its options, so this changes only the limit that nodes assume.
  vi.stubEnv('NODE_OPTIONS', `--max-heap-size=${2 * HEAP_MIB} --max-old-space-size=${HEAP_MIB}`)
  net = createTestNetwork({ seed: 1 })
  publisher = await net.node({ name: 'scanner' })
  expect(publisher.inspect().memory.heapLimitBytes).toBe(HEAP_MIB * 2 ** 20)
  losses = []
  publisher.on('fault', (fault) => 'code' in fault && fault.code === 'EVENT_LOST' && losses.push(fault.message))
  fast = await startSubscriber('fast', 0)
  slow = await startSubscriber('slow', 100)
})
afterEach(async () => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
  await net.close()
})

async function startSubscriber(name: string, acceptMs: number, options?: SubscribeOptions): Promise<Subscriber> {
  let freeAt = 0
  const authorize = async (): Promise<boolean> => {
    freeAt = Math.max(freeAt, net.now()) + subscriber.acceptMs
    if (subscriber.acceptMs > 0) await net.sleep(freeAt - net.now())
    return true
  }
  const subscriber: Subscriber = { node: await net.node({ name, authorize }), received: [], acceptMs }
  subscriber.node.on('fault', () => {})
  await subscriber.node.subscribe('scan', ({ n }: Scan) => void subscriber.received.push(n), options)
  await net.settled()
  return subscriber
}

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n)
const scan = (n: number): Scan => ({ n, page: new Uint8Array(EVENT_BYTES) })
const lost = (): number => publisher.inspect().events.lost

function burst(count: number = BURST): Promise<number[]> {
  return Promise.all(range(count).map((n) => publisher.publish('scan', scan(n))))
}

async function durationOf(work: Promise<unknown>): Promise<number> {
  const startedAt = net.now()
  await net.run(work)
  return net.now() - startedAt
}

it('waits for a slow subscriber, which gets every event of a burst in order', async () => {
  const counts = await net.run(burst())
  expect(slow.received).toEqual(range(BURST))
  expect(counts.at(-1)).toBe(2)
  expect(lost()).toBe(0)
})

it('delivers to other subscribers while publish waits for a slow one', async () => {
  void burst()
  await net.advance(500)
  expect(fast.received).toEqual(range(BURST))
  let isResolved = false
  void publisher.publish('scan', scan(BURST)).then(() => (isResolved = true))
  await net.advance(20)
  expect([fast.received.at(-1), isResolved]).toEqual([BURST, false])
})

it('does not let a later event overtake the events for which publish waits', async () => {
  void burst()
  await net.until(() => slow.received.length >= BURST - 10)
  await net.run(publisher.publish('scan', scan(BURST)))
  expect(slow.received).toEqual(range(BURST + 1))
})

it('loses nothing for a slow subscriber while many loops await publish', async () => {
  slow.acceptMs = 50
  const loop = async (): Promise<void> => {
    for (const n of range(5)) await publisher.publish('scan', scan(n))
  }
  await net.run(Promise.all(range(50).map(loop)))
  await net.until(() => slow.received.length + lost() >= 250)
  expect([fast.received.length, slow.received.length]).toEqual([250, 250])
})

/** Publishes 200 events from 30 loops. With a single subscriber, no queue exists until the first reply is late. */
function publishFromLoops(): Promise<unknown> {
  let next = 0
  const loop = async (): Promise<void> => {
    while (next < 200) await publisher.publish('scan', scan(next++))
  }
  return Promise.all(range(30).map(loop))
}

it('loses nothing when one reply is late but the subscriber keeps replying', async () => {
  await net.run(fast.node.shutdown())
  slow.acceptMs = 70
  await net.run(publishFromLoops())
  await net.until(() => slow.received.length + lost() === 200)
  expect(lost()).toBe(0)
})

it.each([5, 15])(
  'waits one second and keeps no reserve for a subscriber that stalls after %d replies',
  async (replies) => {
    await net.run(fast.node.shutdown())
    const publishing = publishFromLoops()
    await net.until(() => slow.received.length === replies)
    await net.advance(10)
    net.freeze(slow.node)
    expect(await durationOf(publishing)).toBeLessThan(1_050)
    // The publisher keeps 30 pending calls, a window of 2 events, and a queue of 1 MiB.
    expect(200 - slow.received.length - lost()).toBeLessThanOrEqual(30 + 2 + 16)
  },
)

it('waits at most for the timeout, and then reports the event as lost', async () => {
  void burst()
  const publishing = publisher.publish('scan', scan(BURST), { timeout: 2_000, receipt: true })
  expect(await durationOf(publishing)).toBeCloseTo(2_000, -2)
  expect(await publishing).toMatchObject({ taken: 1, missed: [{ node: 'slow' }] })
  await net.until(() => lost() === 1)
  expect(losses).toEqual([expect.stringMatching(/'slow'.*within 2000 ms/)])
})

it('lets the signal of handled end the wait', async () => {
  const controller = new AbortController()
  await fast.node.subscribe('scan', () => net.sleep(5_000), { group: 'index' })
  await net.settled()
  void burst()
  const options: PublishOptions = { handled: ['index'], signal: controller.signal }
  const publishing = publisher.publish('scan', scan(BURST), options).catch((error: unknown) => error)
  await net.advance(1_500)
  controller.abort()
  expect(await durationOf(publishing)).toBeLessThan(100)
  expect(await publishing).toMatchObject({ code: 'CANCELLED', executed: 'maybe' })
})

it('waits for a stalled subscriber for only one second, and later drops its events without waiting', async () => {
  slow.acceptMs = 3_600_000
  expect(await durationOf(burst())).toBeLessThan(1_100)
  for (let round = 0; round < 5; round++) {
    expect(await durationOf(burst(10))).toBeLessThan(100)
    await net.advance(1_000)
  }
  expect(losses).toContainEqual(expect.stringMatching(/'slow'.*the queue of its events is full/))
  expect(losses).not.toContainEqual(expect.stringContaining("'fast'"))
})

it('does not count a delivery that has timed out as progress', async () => {
  slow.acceptMs = 3_600_000
  await net.run(publisher.publish('scan', scan(0), { timeout: 3_000 }))
  await net.run(burst())
  await net.advance(2_100)
  expect(await durationOf(burst(10))).toBeLessThan(100)
})

it('stops waiting a second after the last reply of a subscriber', async () => {
  const publishing = burst()
  await net.advance(3_000)
  net.freeze(slow.node)
  expect(await durationOf(publishing)).toBeCloseTo(1_000, -2.5)
  net.thaw(slow.node)
  await net.until(() => slow.received.length === BURST)
})

it('does not deadlock when a handler of the slow subscriber makes the publisher publish to it', async () => {
  let replies = 0
  await slow.node.subscribe('scan', ({ n }: Scan) => (n < BURST ? slow.node.publish('seen', n) : undefined))
  await publisher.subscribe('seen', async (n: number) => {
    await publisher.publish('scan', scan(BURST + n))
    replies++
  })
  await net.settled()
  await net.run(burst())
  await net.until(() => replies === BURST)
  expect(slow.received).toEqual(range(2 * BURST))
  expect(lost()).toBe(0)
})

it('fails over to another member of a group instead of waiting', async () => {
  await net.run(slow.node.shutdown())
  const member = await startSubscriber('member', 100, { group: 'index' })
  const local: number[] = []
  await publisher.subscribe('scan', ({ n }: Scan) => void local.push(n), { group: 'index' })
  await net.settled()
  const publishing = range(BURST).map((n) => publisher.publish('scan', scan(n), { localFirst: false }))
  expect(await durationOf(Promise.all(publishing))).toBeLessThan(1_100)
  await net.until(() => member.received.length + local.length === BURST)
})

it('keeps a bounded number of events for a loop that never awaits, and reports the others as lost', async () => {
  const data = range(1_000).map((n) => {
    const event = scan(n)
    void publisher.publish('scan', event)
    return new WeakRef(event)
  })
  await net.advance(500)
  await nextTurn()
  gc()
  // Only the pending calls retain the application's data.
  expect(data.filter((event) => event.deref() !== undefined).length).toBeLessThanOrEqual(20)
  await net.until(() => fast.received.length + slow.received.length + lost() === 2_000)
  expect(slow.received.length).toBeGreaterThan(BURST)
  expect(slow.received.length * EVENT_BYTES).toBeLessThan(HEAP_MIB * 2 ** 20)
  expect(losses).toContainEqual(expect.stringMatching(/'slow'.*the queue of its events is full/))
})

it('gives small events only a small reserve, because their overhead is on the heap', async () => {
  slow.acceptMs = 10
  await net.run(fast.node.shutdown())
  for (const n of range(5_000)) void publisher.publish('scan', { n })
  await net.until(() => slow.received.length + lost() === 5_000)
  // A pending call takes about 4 KiB, a queued event 1.25 KiB, and a waiting `publish` another 4 KiB.
  expect(slow.received.length).toBeLessThan(1_600)
})

it('loses no small event of loops that await publish', async () => {
  slow.acceptMs = 5
  const loops = range(20).map(async () => {
    for (const n of range(150)) await publisher.publish('scan', { n })
  })
  await net.run(Promise.all(loops))
  await net.until(() => slow.received.length + lost() === 3_000)
  expect(lost()).toBe(0)
})

it('lets an event overtake the others if the full reserve would lose it', async () => {
  void burst(200)
  await net.until(() => slow.received.length === 20)
  const lostBefore = lost()
  // These small events fill the room that the deliveries so far have freed.
  for (const n of range(150)) void publisher.publish('scan', { n: 200 + n })
  await net.advance(1)
  expect(lost()).toBe(lostBefore)
})

it('ends the waits when the publisher closes, and counts their events as lost', async () => {
  const publishing = burst()
  await net.advance(2_000)
  const accepted = slow.received.length
  expect(await durationOf(Promise.all([publisher.close(), publishing]))).toBeLessThan(100)
  expect(lost()).toBeGreaterThanOrEqual(BURST - accepted)
})

it('delivers the events for which publish waits before the publisher leaves', async () => {
  slow.acceptMs = 20
  const publishing = burst()
  await net.run(Promise.all([publisher.shutdown(), publishing]))
  expect(slow.received).toEqual(range(BURST))
})

it.each([
  { usedMib: 100, losesEvents: false },
  { usedMib: 250, losesEvents: true },
])('lets many events wait only if the container has room ($usedMib of 256 MiB)', async ({ usedMib, losesEvents }) => {
  simulateContainer({ usedMib, reportedMib: 256 })
  await net.run(burst(85))
  expect(lost() > 0).toBe(losesEvents)
  expect(fast.received.length + slow.received.length + lost()).toBe(2 * 85)
})

it('loses no event of small awaited batches in a full container', async () => {
  simulateContainer({ usedMib: 250, reportedMib: 256 })
  await net.run(burst(50).then(() => burst(50)))
  expect([slow.received.length, lost()]).toEqual([100, 0])
})

it('keeps the events that already wait when the container becomes full', async () => {
  const container = simulateContainer({ usedMib: 100, reportedMib: 256 })
  const publishing = burst(85)
  await net.advance(10)
  container.usedMib = 250
  await net.advance(500)
  await net.run(Promise.all([publishing, burst(20)]))
  expect(slow.received.slice(0, 85)).toEqual(range(85))
})
