/** Tests the stats that a node serves to the CLI, in virtual time. */

import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { NODE_MODULE } from '../../../../src/base/names.ts'
import { defineService, method } from '../../../../src/index.ts'
import type { NodeStats } from '../../../../src/node/diagnostics/node-stats.ts'
import { Percentiles } from '../../../../src/node/diagnostics/percentiles.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

describe('the stats of a node', () => {
  it('cover the incoming calls since the previous sample', async () => {
    await using net = createTestNetwork()
    const api = await net.node({ name: 'api' })
    const web = await net.node({ name: 'web' })
    await net.run(api.provide('users', { get: () => net.sleep(20), wait: () => net.sleep(60_000) }))
    await net.settled()
    const statsStream = web.streamCb<NodeStats>(NODE_MODULE, 'figures', [1_000], {
      nodes: ['api'],
      timeout: Infinity,
    })
    const first = statsStream.next()
    await net.advance(500)
    const calls = Array.from({ length: 100 }, () => web.callCb('users', 'get', []))
    web.callCb('users', 'wait', []).catch(() => {})
    web.callCb('users', 'none', []).catch(() => {})
    await net.run(Promise.all(calls))
    const reported = (await net.run(first)).value
    expect(reported).toMatchObject({ inFlight: 1, refusedPerSecond: 1, loopLagMs: 0 })
    expect(reported?.callsPerSecond).toBeCloseTo(101, 0)
    expect(reported?.p50Ms).toBeGreaterThan(18)
    expect(reported?.p50Ms).toBeLessThan(22)
    expect((await net.run(statsStream.next())).value).toMatchObject({ callsPerSecond: 0, p50Ms: null, inFlight: 1 })
    await statsStream.return()
  })

  it('count a failed call once on each side, and ignore errors that the contract declares', async () => {
    const Users = defineService(
      'users',
      { version: '1.0.0', errors: { NO_USER: z.string() } },
      { get: method<[string], string>() },
    )
    const get = async (id: string): Promise<string> => {
      await net.sleep(id === 'slow' ? 600 : 10)
      if (id === 'none') throw Users.errors.NO_USER(id)
      if (id === 'bug') throw new Error('no database')
      return id
    }
    await using net = createTestNetwork()
    const [api, web] = [await net.node({ name: 'api' }), await net.node({ name: 'web' })]
    await net.run(api.provide(Users, { get }))
    await net.run(web.provide('front', { get: (id: string) => web.callCb(Users, 'get', [id]) }))
    await net.settled()
    const streams = ['api', 'web'].map((node) =>
      api.streamCb<NodeStats>(NODE_MODULE, 'figures', [1_000], { nodes: [node] }),
    )
    const reported = Promise.all(streams.map(async (stream) => (await stream.next()).value))
    await net.advance(100)
    const calls = [
      ...['ada', 'none', 'bug'].flatMap((id) => [
        web.stub(Users).get(id),
        web.callCb(Users, 'get', [id]),
        api.callCb(Users, 'get', [id]),
        web.callCbAll(Users, 'get', [id]),
      ]),
      web.remote('absent', 'get', [], { timeout: 500 }),
      web.callCb(Users, 'get', ['slow'], { timeout: 200 }),
      web.call(NODE_MODULE, 'recent', [], { nodes: ['api'] }),
    ]
    await net.run(Promise.allSettled(calls))
    const [ofApi, ofWeb] = await net.run(reported)
    expect(ofApi).toMatchObject({ callsPerSecond: 13, failedPerSecond: 5, madePerSecond: 3, madeFailedPerSecond: 1 })
    expect(ofWeb).toMatchObject({ callsPerSecond: 0, p50Ms: null, madePerSecond: 11, madeFailedPerSecond: 5 })
    expect(ofWeb?.madeP50Ms).toBeGreaterThan(9)
    expect(ofWeb?.madeP99Ms).toBeGreaterThan(100)
    expect(ofWeb?.memoryBytes).toBeGreaterThan(2 ** 20)
    await net.run(web.callCb('front', 'get', ['none']).catch(() => {}))
    expect(web.inspect().rpc).toMatchObject({ handlers: { failed: 0 }, calls: { failed: 6 } })
    expect(api.inspect().rpc.handlers.failed).toBe(5)
    expect(api.inspect().memory.used).toBeGreaterThan(0)
    await net.run(Promise.all(streams.map((stream) => stream.return())))
  })

  it('are available immediately for the last minute, in intervals of five seconds', async () => {
    await using net = createTestNetwork()
    const api = await net.node({ name: 'api' })
    await net.run(api.provide('users', { get: () => 1 }))
    const recent = () => net.run(api.call<NodeStats[]>(NODE_MODULE, 'recent', [], { nodes: ['api'] }))
    expect(await recent()).toEqual([])
    await net.advance(91_000)
    for (let call = 0; call < 10; call++) {
      await net.run(api.callCb('users', 'get', []))
      await net.advance(100)
    }
    await net.advance(9_000)
    const steps = await recent()
    expect(steps.map(({ callsPerSecond }) => callsPerSecond)).toEqual([...Array(10).fill(0), 2, 0])
    expect(steps.slice(1).map(({ at }, before) => at - (steps[before]?.at ?? 0))).toEqual(Array(11).fill(5_000))
    expect(steps[10]).toMatchObject({ madePerSecond: 2, p50Ms: null, madeP99Ms: null })
  })

  it('stop streaming when the node leaves, without delaying the leave', async () => {
    await using net = createTestNetwork()
    const api = await net.node({ name: 'api' })
    const web = await net.node({ name: 'web' })
    await net.settled()
    const statsStream = web.streamCb(NODE_MODULE, 'figures', [], { nodes: ['api'], timeout: Infinity })
    await net.run(statsStream.next())
    const startedAt = net.now()
    const end = statsStream.next()
    await net.run(api.leave({ drain: 5_000 }))
    expect(net.now() - startedAt).toBeLessThan(3_000)
    expect((await net.run(end)).done).toBe(true)
  })

  it('can be refused by the authorize hook like any other call', async () => {
    await using net = createTestNetwork()
    await net.node({ name: 'api', authorize: ({ service }) => service !== NODE_MODULE })
    const web = await net.node({ name: 'web' })
    await net.settled()
    const statsStream = web.streamCb(NODE_MODULE, 'figures', [], { nodes: ['api'] })
    await expect(net.run(statsStream.next())).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  })
})

it('Percentiles estimates quantiles to within 5 %', () => {
  const times = new Percentiles()
  expect(times.quantile(0.5)).toBeUndefined()
  for (let ms = 1; ms <= 1_000; ms++) times.add(ms)
  for (const share of [0.01, 0.5, 0.99])
    expect(times.quantile(share)).toBeCloseTo(1_000 * share, -Math.log10(100 * share))
  times.clear()
  expect(times.quantile(0.5)).toBeUndefined()
})
