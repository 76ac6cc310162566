/** The default load balancer, with real nodes in virtual time: when calls leave a preferred instance, and when they return. */
import { describe, expect, it } from 'vitest'
import type { CallCbOptions } from '../../../../src/index.ts'
import { cluster, FAILED, fail, METHODS, share } from '../../../support/rpc/shop-cluster.ts'

it.each(['a0', 'a1'])('moves calls away from the preferred instance %s while it is slow', async (preferred) => {
  await using shop = await cluster([preferred, 'b1'])
  expect(share(await shop.traffic({ ms: 500 }), preferred)).toBe(1)
  shop.work = (node) => shop.net.sleep(node === preferred ? 1_500 : 10)
  await shop.traffic({ ms: 5_000 })
  expect(share(await shop.traffic({ ms: 2_000 }), preferred)).toBeLessThanOrEqual(0.1)
})

describe('an explicit choice', () => {
  it.each<[CallCbOptions, string]>([
    [{ zone: 'only' }, 'a1'],
    [{ nodes: ['a1', 'b1'] }, 'a1'],
    [{ policy: 'round-robin' }, 'a0'],
  ])('%j keeps calls on a slow instance', async (options, slow) => {
    await using shop = await cluster([slow, 'b1'])
    shop.work = (node) => shop.net.sleep(node === slow ? 500 : 10)
    await shop.traffic({ ms: 3_000 })
    expect(share(await shop.traffic({ ms: 2_000, options }), slow)).toBe(1)
  })

  it('of a key keeps calls on its instance when that instance becomes slow', async () => {
    await using shop = await cluster(['a1', 'b1'])
    const options = { key: 'customer-7' }
    const [owner] = await shop.traffic({ ms: 50, options })
    await shop.traffic({ ms: 500, options: { zone: 'any' } })
    shop.work = (node) => shop.net.sleep(node === owner ? 500 : 10)
    expect(share(await shop.traffic({ ms: 3_000, options }), owner!)).toBe(1)
  })
})

describe('spill-over between zones', () => {
  it('moves the calls that a zone cannot serve, and ends when the load drops', async () => {
    await using shop = await cluster(['a1', 'b1', 'c1'])
    await shop.start('b0')
    await shop.start('c0')
    // Each instance serves one call at a time, 20 calls a second.
    const freeAt = new Map<string, number>()
    const latencies: number[] = []
    shop.work = (node) => {
      const now = shop.net.now()
      const doneAt = Math.max(now, freeAt.get(node) ?? 0) + 50
      freeAt.set(node, doneAt)
      latencies.push(doneAt - now)
      return shop.net.sleep(doneAt - now)
    }
    await shop.traffic({ ms: 5_000, everyMs: 33 })
    const answers = await shop.traffic({ ms: 4_000, everyMs: 33 })
    expect(share(answers, 'a')).toBeGreaterThan(0.4)
    expect(Math.max(...latencies.slice(-100))).toBeLessThanOrEqual(150)
    await shop.traffic({ ms: 3_000, everyMs: 100 })
    expect(share(await shop.traffic({ ms: 4_000, everyMs: 100 }), 'a')).toBeGreaterThanOrEqual(0.95)
  })

  it('is not caused by nodes that never call the service', async () => {
    await using shop = await cluster(['a1', 'b1', 'b2'])
    for (const name of ['a-idle-1', 'a-idle-2']) await shop.start(name)
    await shop.net.settled()
    expect(share(await shop.traffic({ ms: 2_000 }), 'a')).toBe(1)
  })

  it('is not caused by many calls in flight that do not queue', async () => {
    await using shop = await cluster(['a1', 'b1'])
    shop.work = () => shop.net.sleep(200)
    expect(share(await shop.traffic({ ms: 1_500, everyMs: 5 }), 'a')).toBeGreaterThanOrEqual(0.98)
  })
})

describe('calls that only wait', () => {
  it.each(['follow', 'poll', 'get'])('in the method %s do not push quick calls to another instance', async (name) => {
    await using shop = await cluster(['a1', 'a2'], { hasZones: false })
    shop.work = (_node, _method, waits) => (waits === true ? new Promise(() => {}) : shop.net.sleep(10))
    await shop.traffic({ ms: 500 })
    const end = new AbortController()
    const options: CallCbOptions = { where: ({ node }) => node === 'a1', timeout: 60_000, signal: end.signal }
    const waiting = Array.from({ length: 20 }, async () => {
      if (name !== 'follow') await shop.caller.callCb('shop', name, [true], options)
      else for await (const _ of shop.caller.streamCb('shop', name, [], options));
    })
    await shop.traffic({ ms: 4_000 })
    expect(share(await shop.traffic({ ms: 2_000 }), 'a1')).toBeCloseTo(0.5, 1)
    end.abort()
    await shop.net.run(Promise.allSettled(waiting))
  })

  it('differ from the quick calls of another method, which count as load', async () => {
    await using shop = await cluster(['a1', 'a2'], { hasZones: false })
    shop.work = (_node, name) => shop.net.sleep(name === 'put' ? 300 : 10)
    await shop.traffic({ ms: 4_000, everyMs: 400, methods: ['put'] })
    const puts = [1, 2, 3].map(() => shop.caller.callCb('shop', 'put', [], { where: ({ node }) => node === 'a1' }))
    expect(share(await shop.traffic({ ms: 200 }), 'a2')).toBe(1)
    await shop.net.run(Promise.all(puts))
  })
})

describe('failures on one instance', () => {
  it('of one method move that method away, and leave the other methods there', async () => {
    await using shop = await cluster(['a1', 'a2', 'a3'], { hasZones: false })
    shop.work = (node, name) => (node === 'a1' && name === 'put' ? fail() : shop.net.sleep(10))
    const methods = ['get', 'get', 'get', 'put']
    await shop.traffic({ ms: 4_000, everyMs: 25, methods })
    const answers = await shop.traffic({ ms: 4_000, everyMs: 25, methods })
    expect(answers.filter((answer) => answer === FAILED).length).toBeLessThanOrEqual(2)
    expect(share(answers, 'a1')).toBeGreaterThan(0.2)
  })

  it('of all methods are recognised without seven failures of each method', async () => {
    await using shop = await cluster(['a1', 'b1'])
    shop.work = (node) => (node === 'a1' ? fail() : undefined)
    const answers = await shop.traffic({ ms: 900, everyMs: 10, methods: METHODS })
    expect(answers.filter((answer) => answer === FAILED).length).toBeLessThanOrEqual(10)
  })
})

describe('slow start', () => {
  it.each([
    { kind: 'second instance of a service', before: ['a2'], hasZones: false, fullShare: 0.5 },
    { kind: 'only instance of a zone', before: ['b1', 'b2'], hasZones: true, fullShare: 1 },
  ])('gives the $kind a small share first, and its full share after 10 s', async ({ before, hasZones, fullShare }) => {
    await using shop = await cluster(before, { hasZones })
    await shop.traffic({ ms: 11_000, everyMs: 1_000 })
    await shop.add('a1')
    const first = share(await shop.traffic({ ms: 1_000, everyMs: 10 }), 'a1')
    expect(first).toBeGreaterThan(0)
    expect(first).toBeLessThan(0.25)
    await shop.net.advance(10_000)
    expect(share(await shop.traffic({ ms: 2_000 }), 'a1')).toBeCloseTo(fullShare, 1)
  })

  it('does not send calls from a new instance to a failing zone', async () => {
    await using shop = await cluster(['b1', 'b2'])
    shop.work = (node) => (node === 'a1' ? undefined : fail())
    await shop.traffic({ ms: 11_000, everyMs: 500 })
    await shop.add('a1')
    expect(share(await shop.traffic({ ms: 1_000 }), 'a1')).toBeGreaterThanOrEqual(0.9)
  })
})
