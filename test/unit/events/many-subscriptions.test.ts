/** A node that subscribes to many names one by one. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { relayOf } from '../../../src/base/event-relay.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { countAnnouncedEntries } from '../../support/nodes/announced-entries.ts'

let net: TestNetwork
let web: ShoalNode
let jobs: ShoalNode
let received: string[]

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  web = await net.node({ name: 'web' })
  jobs = await net.node({ name: 'jobs' })
  received = []
})
afterEach(() => net.close())

async function subscribeAll(count: number, prefix = 'tenant'): Promise<void> {
  for (let tenant = 0; tenant < count; tenant++)
    await web.subscribe(`${prefix}.${tenant}`, (_data, event) => void received.push(event))
}

it('announces a number of entries that is linear in the number of subscriptions', async () => {
  const entries = countAnnouncedEntries()
  await subscribeAll(2_000)
  await net.settled()
  expect(entries()).toBeGreaterThanOrEqual(2_000)
  expect(entries()).toBeLessThan(3 * 2_000)
})

it('has announced the last subscription to every node when the network has settled', async () => {
  await subscribeAll(100)
  await net.settled()
  await subscribeAll(3, 'late')
  await net.settled()
  expect(await net.run(jobs.publish('late.2'))).toBe(1)
})

it('receives the event of a node that it calls directly after the last subscription', async () => {
  await jobs.provide('jobs', { run: () => jobs.publish('late.99') })
  await subscribeAll(100)
  await net.settled()
  await subscribeAll(100, 'late')
  expect(await net.run(web.callCb('jobs', 'run', []))).toBe(1)
  expect(received).toEqual(['late.99'])
})

describe('the pause after the announcement of 1,500 subscriptions', () => {
  const COUNT = 1_500
  const subscribe = (name: string) => web.subscribe(name, (_data, event) => void received.push(event))

  beforeEach(async () => {
    await jobs.provide('jobs', { run: (name: string) => jobs.publish(name), ping() {} })
    await Promise.all(Array.from({ length: COUNT }, (_, user) => subscribe(`user.${user}`)))
    await net.settled()
    await net.run(web.callCb('jobs', 'ping', []))
    await net.advance(1_000)
  })

  /** Starts the pause, which lasts 15 ms, and lets a few turns of the event loop pass. */
  async function startPause(): Promise<void> {
    await subscribe('first')
    await net.advance(2)
  }

  it('lets subscriptions that come and go in separate turns share their announcements', async () => {
    const entries = countAnnouncedEntries()
    for (let user = 0; user < 5; user++) {
      const subscription = await subscribe(`guest.${user}`)
      await net.advance(1)
      await subscription.stop()
      await net.advance(1)
    }
    await net.advance(100)
    expect(Math.round(entries() / COUNT)).toBe(2)
  })

  it('ends by itself, and other nodes then learn of its changes', async () => {
    const leaving = await subscribe('leaving')
    await net.advance(2)
    await leaving.stop()
    await subscribe('coming')
    await net.advance(1_000)
    const receipts = ['leaving', 'coming'].map((name) => jobs.publish(name, null, { receipt: true }))
    expect(await net.run(Promise.all(receipts))).toMatchObject([
      { taken: 0, missed: [] },
      { taken: 1, missed: [] },
    ])
  })

  it('ends with a remote call, whose handler reaches the new subscription without waiting for the pause', async () => {
    await startPause()
    await subscribe('job.done')
    const entries = countAnnouncedEntries()
    const answer = web.callCb('jobs', 'run', ['job.done'])
    await net.advance(1)
    expect(entries()).toBe(COUNT + 2)
    expect(await net.run(answer)).toBe(1)
    expect(received).toEqual(['job.done'])
  })

  it('keeps the promise of subscribe for each of several calls within one pause', async () => {
    await startPause()
    const answers: Promise<unknown>[] = []
    for (const name of ['a', 'b', 'c']) {
      await subscribe(name)
      answers.push(web.callCb('jobs', 'run', [name]))
      if (name === 'b') await net.advance(1)
    }
    expect(await net.run(Promise.all(answers))).toEqual([1, 1, 1])
  })

  it('hides no change from an event of the same node', async () => {
    await startPause()
    const subscription = await subscribe('own')
    expect(await net.run(web.publish('own'))).toBe(1)
    await subscription.stop()
    expect(await net.run(web.publish('own', null, { receipt: true }))).toMatchObject({ taken: 0, missed: [] })
  })

  it('has ended when the test network has settled', async () => {
    await subscribe('first')
    await net.settled()
    await subscribe('second')
    await subscribe('last')
    await net.settled()
    expect(await net.run(jobs.publish('last'))).toBe(1)
  })

  it('hides no subscription from an event that a state has saved on the same node', async () => {
    await startPause()
    await subscribe('saved')
    await net.run(relayOf(web).copy({ id: '1', name: 'saved', service: 'web', data: null }, []))
    await net.advance(100)
    expect(received).toEqual(['saved'])
  })
})

describe('the last of many subscriptions to one name', () => {
  async function subscribeMany(): Promise<void> {
    for (let count = 0; count < 70; count++) await web.subscribe('common', () => {})
    await net.settled()
  }
  async function subscribeLast(options = {}): Promise<void> {
    await web.subscribe('first', () => {})
    await web.subscribe('last', (data) => void received.push(String(data)), options)
  }

  const isAnnounced = (): boolean => JSON.stringify(web.inspect().services).includes('"last"')

  it('is announced no later than a service that is provided afterwards', async () => {
    await subscribeMany()
    const states: boolean[] = []
    web.on('service', ({ instance }) => instance.service === 'ready' && states.push(isAnnounced()))
    await subscribeLast()
    await web.provide('ready', { ping() {} })
    expect(states).toEqual([true])
  })

  it('is announced before the handler that has made it replies', async () => {
    await web.provide('web', { subscribe: () => subscribeLast().then(isAnnounced) })
    await subscribeMany()
    expect(await net.run(jobs.callCb('web', 'subscribe', []))).toBe(true)
  })

  it.each(['close', 'shutdown'] as const)('makes publishers hold events for its group after %s', async (end) => {
    await subscribeMany()
    await net.advance(31_000)
    await net.run(jobs.publish('common'))
    await subscribeLast({ group: 'mailer', retries: 3 })
    await net.run(web[end]())
    await net.advance(100)
    expect(await net.run(jobs.publish('last'))).toBe(1)
  })

  it('does not delay a publish, whose caller may change the data', async () => {
    web = await net.node({ local: 'reference' })
    await jobs.subscribe('count', (data) => void received.push(JSON.stringify(data)))
    await subscribeMany()
    await subscribeLast()
    const data = { n: 0 }
    await net.run(Promise.all([1, 2].map((n) => web.publish('count', Object.assign(data, { n })))))
    expect(received).toEqual(['{"n":1}', '{"n":2}'])
  })
})

it('receives its own event directly after the last subscription', async () => {
  await subscribeAll(100)
  expect(await net.run(web.publish('tenant.99'))).toBe(1)
})

it.each([
  { limit: 'number', prefix: 'tenant', accepted: 10_000 },
  { limit: 'size', prefix: 'x'.repeat(240), accepted: 4_000 },
])(
  'rejects the subscription that exceeds the $limit of the list, and keeps the others',
  async ({ prefix, accepted }) => {
    await expect(subscribeAll(10_001, prefix)).rejects.toMatchObject({ code: 'TOO_LARGE' })
    await net.settled()
    expect(await net.run(jobs.publish(`${prefix}.${accepted - 1}`))).toBe(1)
  },
)

it.each([
  { problem: 'a byte order mark', name: `\ufeff${'x'.repeat(240)}` },
  { problem: 'a lone surrogate', name: 'half\ud800' },
])('rejects a name with $problem, which a list cannot carry', async ({ name }) => {
  await subscribeAll(100)
  await expect(web.subscribe(name, () => {})).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  await net.settled()
  expect(await net.run(jobs.publish('tenant.99'))).toBe(1)
})

it.each(['close', 'shutdown'] as const)('rejects a subscription after %s, and reports no fault', async (end) => {
  const faults: Error[] = []
  web.on('fault', (fault) => faults.push(fault))
  await subscribeAll(100)
  await net.run(web[end]())
  await expect(web.subscribe('late', () => {})).rejects.toMatchObject({ code: 'CLOSED' })
  await net.advance(100)
  expect(faults).toEqual([])
})

it('shows the last subscription in inspect() as soon as it has resolved', async () => {
  await subscribeAll(100)
  await net.settled()
  await subscribeAll(3, 'late')
  expect(JSON.stringify(web.inspect())).toContain('late.2')
})
