/** Tests the traffic that a node reports by service, method and consumer group, in virtual time. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { NODE_MODULE } from '../../../../src/base/names.ts'
import { currentCall, defineService, detached, method, type ShoalNode, stream } from '../../../../src/index.ts'
import type { NodeStats } from '../../../../src/node/diagnostics/node-stats.ts'
import { Percentiles } from '../../../../src/node/diagnostics/percentiles.ts'
import type { NodeReport } from '../../../../src/node/diagnostics/report.ts'
import { type Party, TRAFFIC_ROWS_MAX, type Traffic } from '../../../../src/node/diagnostics/traffic.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { parseMetrics } from '../../../support/observability/prometheus.ts'

const ignore = (): void => {}
let net: ReturnType<typeof createTestNetwork>
let web: ShoalNode
let api: ShoalNode
let cli: ShoalNode

beforeEach(async () => {
  net = createTestNetwork()
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore }
  web = await net.node({ name: 'web', logger })
  api = await net.node({ name: 'api', logger })
  cli = await net.node({ name: 'cli' })
  const backend = {
    sleep: (ms: number) => net.sleep(ms),
    fail: () => Promise.reject(new Error('no database')),
    async *items(count: number) {
      for (let item = 0; item < count; item++) yield await net.sleep(100)
    },
  }
  await net.run(api.provide('backend', backend))
})
afterEach(() => net[Symbol.asyncDispose]())

const sleep = (ms: number): Promise<unknown> => web.callCb('backend', 'sleep', [ms])
const fail = (): Promise<unknown> => web.callCb('backend', 'fail', [])
const label = ({ kind, name }: Party): string => (kind === 'process' ? kind : `${kind} ${name}`)

function openStats(node: ShoalNode, ms: number, request: unknown = { traffic: true }): AsyncGenerator<NodeStats, void> {
  return cli.streamCb<NodeStats>(NODE_MODULE, 'figures', [ms, request], { nodes: [node.name], timeout: Infinity })
}

/** Returns the stats of an interval in which `work` runs. */
async function statsOf(node: ShoalNode, work: () => unknown, ms = 20_000): Promise<NodeStats & { traffic: Traffic }> {
  await net.settled()
  const stream = openStats(node, ms)
  const item = stream.next()
  await net.advance(100)
  void Promise.resolve(work()).catch(() => {})
  const { value } = await net.run(item)
  await net.run(stream.return())
  return value as NodeStats & { traffic: Traffic }
}

/** Calls `handler` once as a method of a service, and returns that method's row. */
async function rowOf(handler: () => unknown, timeout = 10_000): Promise<Traffic['served'][number]> {
  await net.run(web.provide('front', { get: handler }))
  const { traffic } = await statsOf(web, () => cli.callCb('front', 'get', [], { timeout }))
  expect(traffic.served).toHaveLength(1)
  return traffic.served[0]!
}

function edgesOf({ edges }: Traffic): string[] {
  return edges
    .map((edge) => `${label(edge.from)} > ${label(edge.to)} ${edge.method} ${edge.failed}/${edge.count}`)
    .sort()
}

describe('the own time of a handler', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['sequential calls', () => sleep(300).then(() => net.sleep(200).then(() => sleep(300)))],
    ['parallel calls', () => Promise.all([sleep(300), sleep(500), sleep(100)]).then(() => net.sleep(200))],
    ['a call that starts later', () => Promise.all([net.sleep(200).then(() => sleep(100)), net.sleep(1)])],
    [
      'a long call around short ones',
      async () => {
        await net.sleep(200)
        const long = sleep(5_000)
        for (let call = 0; call < 100; call++) await sleep(10).then(() => net.sleep(10))
        await long
      },
    ],
    ['a retried call', () => web.remote('absent', 'get', [], { timeout: 900 }).catch(() => net.sleep(200))],
    [
      'a call that is not awaited',
      async () => {
        void sleep(5_000)
        await sleep(300)
        await net.sleep(200)
      },
    ],
    ['a detached call', () => detached(() => sleep(300)).then(() => net.sleep(200))],
    [
      'a stream that it reads',
      async () => {
        for await (const _ of web.streamCb('backend', 'items', [4])) await net.sleep(50)
      },
    ],
    ['an event that it waits for', () => web.publish('slow', 1, { handled: ['workers'] }).then(() => net.sleep(200))],
  ])('excludes the waiting for %s, and nothing else', async (_name, handler) => {
    await net.run(api.subscribe('slow', () => net.sleep(400), { group: 'workers' }))
    const { own, latency, count } = await rowOf(handler)
    expect(count).toBe(1)
    expect(own.sumMs).toBeCloseTo(200, -1)
    expect(latency.sumMs).toBeGreaterThan(290)
  })

  it('is reported while the handler is still running', async () => {
    await net.run(web.provide('front', { get: () => net.sleep(200).then(() => sleep(8_000)) }))
    const { traffic } = await statsOf(web, () => cli.callCb('front', 'get', []), 3_000)
    expect(traffic).toMatchObject({
      served: [{ count: 0, own: { sumMs: expect.closeTo(200, -1) }, latency: { sumMs: expect.closeTo(2_900, -2) } }],
      edges: [{ from: { name: 'front' }, count: 0, latency: { sumMs: expect.closeTo(2_700, -2) } }],
    })
  })

  it('is measured for each service of a chain of local calls', async () => {
    await net.run(web.provide('inner', { get: () => net.sleep(50).then(() => sleep(700)) }))
    await net.run(web.provide('outer', { get: () => web.callCb('inner', 'get', []).then(() => net.sleep(20)) }))
    const { traffic } = await statsOf(web, () => web.callCb('outer', 'get', []))
    expect(traffic.served.map(({ by, own }) => [by.name, Math.round(own.sumMs / 10) * 10])).toEqual([
      ['inner', 50],
      ['outer', 20],
    ])
    expect(edgesOf(traffic)).toEqual([
      'process > service outer get 0/1',
      'service inner > service backend sleep 0/1',
      'service outer > service inner get 0/1',
    ])
    const merged = new Percentiles()
    for (const { latency } of traffic.edges) merged.merge(latency.buckets)
    expect(merged.quantile(0.5)).toBeCloseTo(750, -2)
  })

  it('is not measured for streams and long polls, but for other slow calls', async () => {
    const Jobs = defineService('jobs', { version: '1.0.0' }, { next: method({ loadShedding: false }) })
    const poll = (): Promise<unknown> => net.sleep(currentCall()?.drainSignal.aborted ? 0 : 5_000)
    await net.run(api.provide(Jobs, { next: () => net.sleep(5_000) }))
    await net.run(api.provide('inbox', { poll }))
    const { traffic } = await statsOf(api, async () => {
      for await (const _ of web.streamCb('backend', 'items', [3]));
      await Promise.all([web.callCb('jobs', 'next', []), web.callCb('inbox', 'poll', []), sleep(5_000)])
    })
    const rows = traffic.served.map(({ method, count, own }) => [method, [count, own.buckets.length]])
    expect(Object.fromEntries(rows)).toEqual({ items: [1, 0], next: [1, 0], poll: [1, 0], sleep: [1, 1] })
  })
})

describe.each(['remote', 'local'])('a %s upload', (kind) => {
  async function* chunks(count: number, gapMs: number): AsyncGenerator<number> {
    for (let chunk = 0; chunk < count; chunk++) {
      if (gapMs > 0) await net.sleep(gapMs)
      yield chunk
    }
  }

  async function uploadRow(input: AsyncIterable<number>, { beforeMs = 0, eachMs = 0, afterMs = 0 }) {
    const save = async (upload: AsyncIterable<number>): Promise<void> => {
      await net.sleep(beforeMs)
      for await (const _ of upload) await net.sleep(eachMs)
      await net.sleep(afterMs)
    }
    await net.run(api.provide('files', { save }))
    const caller = kind === 'local' ? api : web
    const { traffic } = await statsOf(api, () => caller.callCb('files', 'save', [input], { timeout: 60_000 }))
    expect(traffic.served).toMatchObject([{ latency: { buckets: [] }, own: { buckets: [] } }])
    for (const { latency } of traffic.edges) expect(latency.buckets).toEqual([])
    return traffic.served[0]!
  }

  it('is timed in a separate field, and the work before and after the transfer is own time', async () => {
    const { uploads } = await uploadRow(chunks(4, 1_000), { beforeMs: 300, afterMs: 700 })
    expect(uploads?.latency.sumMs).toBeCloseTo(5_000, -2)
    expect(uploads?.own.sumMs).toBeCloseTo(1_000, -2)
  })

  it('can be passed to structuredClone while it is timed, as an audit log does with all arguments', async () => {
    await net.run(api.provide('audit', { save: (...args: unknown[]) => structuredClone(args).length }))
    const caller = kind === 'local' ? api : web
    const { traffic } = await statsOf(api, () => caller.callCb('audit', 'save', [chunks(1, 0)]))
    expect(traffic.served).toMatchObject([{ count: 1, failed: 0 }])
  })

  it('has own time if its handler is slower than its caller', async () => {
    const { uploads } = await uploadRow(chunks(10, 0), { eachMs: 200 })
    expect(uploads?.own.sumMs).toBeCloseTo(2_000, -2)
  })

  it.each([
    ['has ended', 100, 1],
    ['is still running', 1_000, 0],
  ])('has almost no own time if its handler keeps up with a slow caller, and it %s', async (_name, length, ended) => {
    const { uploads, count } = await uploadRow(chunks(length, 100), { eachMs: 20 })
    expect(count).toBe(ended)
    expect(uploads?.latency.sumMs).toBeGreaterThan(9_900)
    expect(uploads?.own.sumMs).toBeLessThan(50)
  })
})

describe('an outgoing stream', () => {
  const Feed = defineService(
    'feed',
    { version: '1.0.0', errors: { GONE: z.string() } },
    { read: stream<[string[]], string>({ itemTimeout: 300 }) },
  )
  async function* read(steps: string[]): AsyncGenerator<string> {
    for (const step of steps) {
      await net.sleep(step === 'stall' ? 500 : 10)
      if (step === 'throw') throw new Error('cursor lost')
      if (step === 'gone') throw Feed.errors.GONE('')
      yield step
    }
  }

  it.each([
    ['fails before its first item', ['throw'], 1, 0],
    ['fails after its first item', ['item', 'throw'], 0, 1],
    ['times out before its first item', ['stall'], 0, 1],
    ['times out after its first item', ['item', 'stall'], 0, 1],
    ['ends with a declared error', ['item', 'gone'], 0, 0],
    ['is closed by its reader', ['close', 'throw'], 0, 0],
    ['is aborted by its reader', ['abort', 'stall'], 0, 0],
  ])('that %s counts as a failure at most once', async (_name, steps, calls, streams) => {
    await net.run(api.provide(Feed, { read }))
    const cancel = new AbortController()
    const work = async (): Promise<void> => {
      for await (const step of web.stub(Feed, { signal: cancel.signal }).read(steps)) {
        if (step === 'close') break
        if (step === 'abort') cancel.abort()
      }
    }
    const stats = await statsOf(web, work, 1_000)
    expect(stats).toMatchObject({ madePerSecond: 1, madeFailedPerSecond: calls, madeStreamsFailedPerSecond: streams })
    expect(edgesOf(stats.traffic)).toEqual([`process > service feed read ${calls + streams}/1`])
  })
})

describe('the failure of a handler', () => {
  const throwing = (error: Error): Promise<never> => net.sleep(50).then(() => Promise.reject(error))

  it.each<[string, number, () => unknown]>([
    ['throws by itself', 0, () => sleep(10).then(() => throwing(new Error('bug')))],
    ['recovers from a failed call and throws later', 0, () => fail().catch(() => throwing(new Error('bug')))],
    ['uses up the time itself', 0, () => net.sleep(900).then(() => sleep(200))],
    ['never returns', 0, () => new Promise(() => {})],
    ['makes an invalid call', 0, () => web.callCb('backend', 'sleep', [], { timeout: -1 })],
    ['lets the error of a call escape', 1, fail],
    ['rethrows after cleaning up', 1, () => fail().catch((error) => sleep(50).then(() => throwing(error)))],
    ['wraps the error', 1, () => fail().catch((cause) => throwing(new Error('no page', { cause })))],
    ['replaces the error', 1, () => fail().catch(() => Promise.reject(new Error('no page')))],
    ['times out while it waits', 1, () => sleep(5_000)],
    ['calls an absent service', 1, () => web.callCb('absent', 'get', [])],
  ])('that %s counts as passed on %i times', async (_name, passedOn, handler) => {
    expect(await rowOf(handler, 1_000)).toMatchObject({ count: 1, failed: 1, passedOn, refused: 0 })
  })

  it('does not include declared errors, cancellations and refusals', async () => {
    const Users = defineService('users', { version: '1.0.0', errors: { NO_USER: z.string() } }, { get: method() })
    const get = (): Promise<never> => throwing(Users.errors.NO_USER('7'))
    await net.run(web.provide(Users, { get }))
    await net.run(web.provide('single', { get: () => net.sleep(1_000) }, { maxInFlight: 1 }))
    const { traffic } = await statsOf(web, async () => {
      await web.callCb(Users, 'get', []).catch(() => {})
      const controller = new AbortController()
      web.callCb('single', 'get', [], { signal: controller.signal }).catch(() => {})
      await web.callCb('single', 'get', [], { timeout: 100 }).catch(() => {})
      controller.abort()
    })
    expect(traffic.served).toMatchObject([
      { by: { name: 'users' }, count: 1, failed: 0, refused: 0 },
      { by: { name: 'single' }, count: 1, failed: 0, refused: expect.toSatisfy((refused) => refused > 0) },
    ])
    expect(edgesOf(traffic)).toEqual(['process > service single get 1/2', 'process > service users get 0/1'])
  })
})

describe('the edges of a node', () => {
  it('show the failed calls to an absent and to an unresponsive service', async () => {
    const { traffic } = await statsOf(web, async () => {
      await sleep(1)
      await web.callCbAll('backend', 'fail', [])
      net.partition([web, cli], [api])
      await Promise.allSettled([
        web.callCb('backend', 'sleep', [1], { timeout: 2_000 }),
        web.remote('absent', 'get', [], { timeout: 2_000 }),
      ])
    })
    expect(edgesOf(traffic)).toEqual([
      'process > service absent get 1/1',
      'process > service backend fail 1/1',
      'process > service backend sleep 1/2',
    ])
  })

  it('lead from a service through a group to the services that its handler calls', async () => {
    await net.run(web.provide('checkout', { buy: () => web.publish('orders.placed', 1) }))
    await net.run(web.subscribe('orders.*', () => detached(() => sleep(5)), { group: 'mail', retries: 1 }))
    await net.run(web.subscribe('orders.placed', () => fail()))
    const { traffic } = await statsOf(web, () => cli.callCb('checkout', 'buy', []))
    expect(edgesOf(traffic)).toEqual([
      'group mail > service backend sleep 0/1',
      'process > service backend fail 1/1',
      'service checkout > group mail orders.placed 0/1',
      'service checkout > process orders.placed 0/1',
    ])
    expect(traffic.served.map(({ by, method, passedOn }) => `${label(by)} ${method} ${passedOn}`).sort()).toEqual([
      'group mail orders.* 0',
      'process orders.placed 1',
      'service checkout buy 0',
    ])
  })

  it('show the events that a group refuses or does not handle', async () => {
    await net.run(web.subscribe('busy', () => net.sleep(1_000), { group: 'single', maxInFlight: 1 }))
    await net.run(api.subscribe('broken', () => Promise.reject(new Error('bug')), { group: 'mail' }))
    const { traffic } = await statsOf(web, async () => {
      for (let event = 0; event < 3; event++) await web.publish('busy', 1)
      await web.publish('broken', 1, { handled: ['mail'] })
    })
    expect(edgesOf(traffic)).toEqual(['process > group mail broken 1/1', 'process > group single busy 2/3'])
    expect(traffic.served).toMatchObject([{ by: { kind: 'group', name: 'single' }, count: 1, refused: 2 }])
  })
})

describe('an event', () => {
  it('counts once in the stats of its subscriber', async () => {
    await net.run(api.subscribe('a', () => net.sleep(40).then(() => Promise.reject(new Error('bug'))), { group: 'g' }))
    await net.run(api.subscribe('b', () => net.sleep(5_000), { group: 'g', retries: 1 }))
    const publish = (): unknown => Promise.all([...'aaaaaaaaab'].map((event) => web.publish(event, 1)))
    const stats = await statsOf(api, publish, 1_000)
    expect(stats).toMatchObject({ callsPerSecond: 10, failedPerSecond: 9, inFlight: 1 })
    expect(stats.p50Ms).toBeCloseTo(40, -1)
  })

  it('is reported as waiting until a member of its group runs', async () => {
    const groupsOf = async ({ name }: ShoalNode): Promise<unknown> =>
      (await net.run(cli.call<NodeReport>(NODE_MODULE, 'report', [], { nodes: [name] }))).groups
    const gauges = (): unknown[] =>
      ['shoal_events_waiting', 'shoal_events_without_member'].map((name) => parseMetrics(web.metrics()).get(name))
    const ofMail = (value: number): unknown => [{ labels: { messaging_consumer_group_name: 'mail' }, value }]
    const options = { group: 'mail', retries: 3, maxInFlight: 1 }
    const first = await net.run(api.subscribe('orders.*', () => {}, options))
    await net.settled()
    await net.run(first.stop())
    await net.settled()
    await net.run(Promise.all([1, 2, 3].map((order) => web.publish('orders.placed', order))))
    await net.advance(60_000)
    expect(await groupsOf(web)).toEqual([
      {
        group: 'mail',
        events: ['orders.placed'],
        members: 0,
        held: 3,
        heldWithoutMember: 3,
        queued: 0,
        running: 0,
        expiresInMs: expect.closeTo(240_000, -3),
      },
    ])
    expect(gauges()).toMatchObject([ofMail(3), ofMail(3)])

    await net.run(api.subscribe('orders.*', () => net.sleep(8_000), options))
    await net.advance(4_500)
    expect(await groupsOf(web)).toMatchObject([{ held: 2, heldWithoutMember: 0, expiresInMs: null }])
    expect(await groupsOf(api)).toMatchObject([{ events: ['orders.*'], members: 1, running: 1, held: 0 }])
    expect(gauges()).toMatchObject([ofMail(2), ofMail(0)])
    await net.advance(30_000)
    expect(await groupsOf(web)).toEqual([])
    expect(gauges()).toMatchObject([ofMail(0), ofMail(0)])
  })
})

describe('the size of the traffic', () => {
  const names = Array.from({ length: 1_000 }, (_, index) => `${index}`.padEnd(255, 'x'))

  it('is bounded for calls to arbitrary names, which do not crowd out real services', async () => {
    const { traffic } = await statsOf(web, async () => {
      await Promise.allSettled(names.map((name) => web.callCb(name, name, [])))
      await Promise.allSettled(names.map((name) => cli.call(name, name, [], { nodes: ['web'] })))
      await fail()
    })
    expect(traffic).toMatchObject({ served: [], omitted: 950 })
    expect(edgesOf(traffic)).toHaveLength(51)
    expect(edgesOf(traffic)).toContain('process > service backend fail 1/1')
  })

  it('is bounded for arbitrary events and groups, and accounts for every event', async () => {
    const groups = names.slice(0, 300)
    await net.run(Promise.all(groups.map((group) => web.subscribe('wide', () => {}, { group }))))
    await net.run(web.subscribe('user.*', () => {}, { group: 'audit' }))
    const stats = await statsOf(web, async () => {
      await Promise.all(names.map((name) => web.publish(`user.${name.slice(0, 250)}`, 1)))
      await web.publish('wide', 1)
    })
    const { served, edges, omitted } = stats.traffic
    for (const rows of [served, edges, stats.traffic.groups]) expect(rows).toHaveLength(TRAFFIC_ROWS_MAX)
    expect([...served, ...edges].reduce((sum, { count }) => sum + count, omitted)).toBe(2 * 1_300)
    expect(JSON.stringify(stats).length).toBeLessThan(400_000)
  })

  it('is bounded for many readers, and is sent only on request', async () => {
    await net.settled()
    const streams = [openStats(web, 100, null), ...Array.from({ length: 20 }, () => openStats(web, 100))]
    const items = await net.run(Promise.all(streams.map((stream) => stream.next())))
    expect(items[0]?.value).not.toHaveProperty('traffic')
    expect(items.filter(({ value }) => value?.traffic !== undefined)).toHaveLength(16)
    await net.run(Promise.all(streams.map((stream) => stream.return())))
    await net.advance(100)
    expect(edgesOf((await statsOf(web, () => sleep(1))).traffic)).toEqual(['process > service backend sleep 0/1'])
  })
})
