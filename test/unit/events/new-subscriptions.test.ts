/** An event that follows from a call reaches the caller's earlier subscription exactly once, or is counted as lost. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { currentCall, isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { checkLogins, simulateLogins } from '../../sim/events/new-subscriptions.ts'
import { itInFullSuite } from '../../support/suite-size.ts'

itInFullSuite('no new subscription misses an event silently or receives it twice', async () => {
  const history = await simulateLogins(1)
  expect(checkLogins(history)).toEqual([])
  expect(history.logins.filter(({ received }) => received === 1).length).toBeGreaterThan(history.logins.length / 2)
})

it('the checker reports silent misses and duplicates', () => {
  const login = { topic: 't', subscriber: 'a', publisher: 'b', route: 'call' }
  const check = (received: number, lost: number, faults: string[]): string[] =>
    checkLogins({ logins: [{ ...login, received }], publishers: { b: { lost, faults } } })
  expect(check(0, 1, ["on 'a'"])).toEqual([])
  expect([check(0, 0, ["on 'a'"]), check(0, 1, ["on 'c'"]), check(2, 0, [])].map(({ length }) => length)).toEqual([
    1, 1, 1,
  ])
})

describe('an event whose subscription list is late', () => {
  /** `web` has a list that is too large for gossip, and `jobs` publishes after it has replied. */
  async function start() {
    const net = createTestNetwork({ latencyMs: 1 })
    onTestFinished(() => net.close())
    const [web, jobs] = [await net.node({ name: 'web' }), await net.node({ name: 'jobs' })]
    const faults: string[] = []
    const provide = (node: ShoalNode): Promise<unknown> => {
      node.on('fault', (fault) => isShoalError(fault, 'EVENT_LOST') && faults.push(fault.message))
      return node.provide('jobs', {
        start: (ms: number, size = 0) => void net.sleep(ms).then(() => node.publish('done', 'x'.repeat(size))),
      })
    }
    await provide(jobs)
    await Promise.all(Array.from({ length: 100 }, (_, user) => web.subscribe(`user.${user}.inbox`, () => {})))
    await net.settled()
    await net.run(web.callCb('jobs', 'start', [0]))
    await net.advance(100)
    const received: unknown[] = []
    /** Subscribes and calls, and freezes `web` before its list can be fetched. */
    async function callAndFreeze(sizes = [0]): Promise<void> {
      await web.subscribe('done', (data) => received.push(data))
      for (const size of sizes) web.callCb('jobs', 'start', [1, size]).catch(() => {})
      await net.advance(0.5)
      net.freeze(web)
    }
    return { net, web, jobs, faults, received, provide, callAndFreeze }
  }

  it('is reported after its timeout', async () => {
    const { net, jobs, faults, callAndFreeze } = await start()
    await callAndFreeze()
    await net.advance(40_000)
    expect(faults).toEqual([expect.stringMatching(/'done' did not reach subscribers on 'web'.*within 30000 ms/)])
    expect(jobs.inspect().events.lost).toBe(1)
  })

  it('is reported if too many events wait, or if the publisher closes', async () => {
    const { net, jobs, faults, callAndFreeze } = await start()
    await callAndFreeze([9e6, 9e6])
    await net.advance(4_000)
    expect(faults).toEqual([expect.stringContaining('16 MiB')])
    await net.run(jobs.close())
    expect(jobs.inspect().events.lost).toBe(2)
  })

  it('is delivered when the list arrives', async () => {
    const { net, web, faults, received, callAndFreeze } = await start()
    await callAndFreeze()
    await net.advance(4_000)
    net.thaw(web)
    await net.advance(40_000)
    expect({ faults, received }).toEqual({ faults: [], received: [''] })
  })

  it('is no loss in a rolling deploy, in which subscribers call and then unsubscribe or leave', async () => {
    const { net, web, jobs, faults, provide } = await start()
    let [subscriber, publisher] = [web, jobs]
    for (const [round, delayMs] of [0, 1, 50, 500, 0, 1, 50, 500].entries()) {
      const subscription = await subscriber.subscribe('done', () => {})
      await net.run(subscriber.callCb('jobs', 'start', [delayMs]))
      if (round < 4) await net.run(subscription.stop())
      await net.run(subscriber.shutdown())
      await net.advance(600)
      const next = await net.node({ seeds: [publisher] })
      await provide(next)
      await net.run(publisher.shutdown())
      publisher = next
      subscriber = await net.node({ seeds: [publisher] })
      await Promise.all(Array.from({ length: 100 }, (_, user) => subscriber.subscribe(`user.${user}.inbox`, () => {})))
    }
    await net.advance(40_000)
    expect(faults).toEqual([])
  })

  it.each([0, 50_000, 250_000])('is no loss on a node that joins %d ms after the subscriber left', async (ms) => {
    const { net, web, jobs, faults } = await start()
    await jobs.provide('relay', { run: () => jobs.publish('work') })
    const subscription = await jobs.subscribe('work', () => {}, { group: 'workers', retries: 1 })
    await subscription.stop()
    await net.settled()
    await web.subscribe('done', () => {})
    await net.run(web.callCb('relay', 'run', []))
    await net.run(web.shutdown())
    await net.advance(ms)
    const worker = await net.node({ seeds: [jobs] })
    worker.on('fault', ({ message }) => faults.push(message))
    await worker.subscribe('work', () => worker.publish('done'), { group: 'workers', retries: 1 })
    await net.advance(40_000)
    expect({ faults, published: worker.inspect().events.published }).toEqual({ faults: [], published: 1 })
  })
})

it('a call from background work inherits the subscription hints, but no other header', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const [web, jobs] = [await net.node(), await net.node()]
  let names: string[] = []
  await jobs.provide('jobs', {
    start: () => void net.sleep(1).then(() => jobs.callCb('jobs', 'run', [])),
    run: () => (names = Object.keys(currentCall()?.headers ?? {})),
  })
  await net.settled()
  await web.subscribe('done', () => {})
  await net.run(web.callCb('jobs', 'start', [], { headers: { tenant: 'a' } }))
  await net.advance(100)
  expect(names).toEqual(['shoal-subscribers'])
})
