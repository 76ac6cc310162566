/** How a call selects its instance: by version, filter, key, policy and health. */
import { afterEach, describe, expect, it } from 'vitest'
import { type CallOptions, defineService, isRpcError, method, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Starts three nodes that provide `who`, which returns the name of the node. The tests call from `a`. */
async function threeOf(version: (name: string) => string = () => '1.0.0'): Promise<readonly ShoalNode[]> {
  const all = await nodes.startAll('a', 'b', 'c')
  for (const node of all) {
    const options = { version: version(node.name), meta: { zone: node.name === 'c' ? 'far' : 'near' } }
    await node.provide('who', { am: () => node.name, ...(node.name === 'b' ? { only: () => 'b' } : {}) }, options)
  }
  for (const node of all) await node.waitForServices(['who'], { min: 3 })
  return all
}

async function answers(count: number, call: () => Promise<unknown>): Promise<string[]> {
  const seen = new Set<string>()
  for (let i = 0; i < count; i++) seen.add((await call()) as string)
  return [...seen].sort()
}

/** Calls until three nodes have answered. The balancer may avoid one for a while if the machine makes it look slow. */
async function reachesAllThree(call: () => Promise<unknown>): Promise<void> {
  const seen = new Set<unknown>()
  await until('all three have answered', async () => seen.add(await call()).size === 3, { show: () => [...seen] })
}

describe('a call', () => {
  it('goes to the local instance unless localFirst is false', async () => {
    const [a] = (await threeOf()) as [ShoalNode]
    expect(await answers(20, () => a.callCb('who', 'am', []))).toEqual(['a'])
    await reachesAllThree(() => a.callCb('who', 'am', [], { localFirst: false }))
    const Who = defineService('who', { version: '1.0.0', localFirst: false }, { am: method<[], string>() })
    await reachesAllThree(() => a.callCb(Who, 'am', []))
    await reachesAllThree(() => a.stub('who', { localFirst: false })['am']?.() as Promise<string>)
  })

  it('with localFirst: false counts local calls for least-pending, and treats the local instance as nearest', async () => {
    const [a, b] = (await nodes.startAll('a', 'b')) as [ShoalNode, ShoalNode]
    const ran: string[] = []
    const waiting: (() => void)[] = []
    for (const node of [a, b]) {
      const hold = (): Promise<void> => {
        ran.push(node.name)
        return new Promise((resolve) => waiting.push(resolve))
      }
      await node.provide('jobs', { hold, where: () => node.name })
    }
    await a.waitForServices(['jobs'], { min: 2 })
    const idlest = { policy: 'least-pending', localFirst: false } as const
    const calls = Array.from({ length: 10 }, () => a.callCb('jobs', 'hold', [], idlest))
    await until('all run', () => ran.length === 10)
    for (const end of waiting) end()
    await Promise.all(calls)
    expect(ran.filter((name) => name === 'a')).toHaveLength(5)
    await until('the other has a round trip', () =>
      a.members().every(({ name, rtt }) => name === 'a' || rtt !== undefined),
    )
    const nearest = { policy: 'nearest', localFirst: false } as const
    expect(await answers(20, () => a.callCb('jobs', 'where', [], nearest))).toEqual(['a'])
  })

  it('with a version range reaches only matching instances, and fails with NO_INSTANCES if there are none', async () => {
    const [a] = (await threeOf((name) => ({ a: '1.0.0', b: '1.4.2', c: '2.0.0' })[name] as string)) as [ShoalNode]
    expect(await answers(20, () => a.callCb('who', 'am', [], { version: '^1.1' }))).toEqual(['b'])
    expect(await answers(20, () => a.callCb('who', 'am', [], { version: '2.x' }))).toEqual(['c'])
    expect(isRpcError(await rejection(a.callCb('who', 'am', [], { version: '^3' })), 'NO_INSTANCES')).toBe(true)
    expect(isRpcError(await rejection(a.callCb('who', 'am', [], { version: 'newest' })), 'INVALID_ARGUMENT')).toBe(true)
    const all = await a.callCbAll('who', 'am', [], { version: '>=1.4' })
    expect(all.map(({ node }) => node).sort()).toEqual(['b', 'c'])
  })

  it('that fails with NO_INSTANCES explains whether the service is unknown or the selection criteria matched nothing', async () => {
    const [a] = (await threeOf()) as [ShoalNode]
    const why = async (service: string, options: CallOptions): Promise<string> => {
      const error = await rejection(a.callCb(service, 'am', [], options))
      expect(isRpcError(error, 'NO_INSTANCES') && error.executed).toBe('no')
      return (error as Error).message
    }
    expect(await why('nobody', {})).toMatch(/no running instance of 'nobody' is known.*waitForServices/)
    expect(await why('who', { version: '^9', where: () => true })).toMatch(
      /no running instance of 'who' with a version in '\^9' and that 'where' accepts is known.*getInstances/,
    )
    expect(await why('who', { nodes: ['ghost', 'phantom'] })).toMatch(/none of the nodes 'ghost', 'phantom'.*members/)
    expect(await why('who', { nodes: ['b'], version: '^9' })).toMatch(/with a version in '\^9' is known on 'b'/)
    expect(await why('who', { where: () => false })).toBe(
      "who.am: no running instance of 'who' that 'where' accepts is known; 'where' rejected all 3 instances; " +
        "run 'shoal services who' to see the meta of each instance",
    )
    expect(await why('who', { nodes: ['b', 'ghost'], where: () => false })).toContain("'where' rejected 1 instance;")
    expect(await why('who', { nodes: [] })).toMatch(/'nodes' is empty/)
  })

  it('goes to an instance that has the method, even if the local instance lacks it', async () => {
    const [a] = (await threeOf()) as [ShoalNode]
    expect(await answers(20, () => a.callCb('who', 'only', []))).toEqual(['b'])
    expect(isRpcError(await rejection(a.callCb('who', 'never', [])), 'NO_METHOD')).toBe(true)
  })

  it('with a filter reaches only the instances that the filter accepts', async () => {
    const [a] = (await threeOf()) as [ShoalNode]
    expect(await answers(20, () => a.callCb('who', 'am', [], { where: ({ meta }) => meta['zone'] === 'far' }))).toEqual(
      ['c'],
    )
  })

  it('with a key goes to the same instance from every node, and moves only if that instance leaves', async () => {
    const all = await threeOf()
    const owners = new Map<string, string>()
    for (let i = 0; i < 30; i++) {
      const key = `user-${i}`
      const seen = new Set<string>()
      for (const node of all) seen.add((await node.callCb('who', 'am', [], { key })) as string)
      expect(seen.size).toBe(1)
      owners.set(key, [...seen][0] as string)
    }
    expect(new Set(owners.values()).size).toBe(3)
    const [a, b, c] = all as [ShoalNode, ShoalNode, ShoalNode]
    await c.leave()
    await until('c is delisted', () => [a, b].every((node) => node.getNodes('who').length === 2))
    for (const [key, owner] of owners) {
      const now = await a.callCb('who', 'am', [], { key })
      expect(owner === 'c' ? now !== 'c' : now === owner).toBe(true)
    }
  })

  it('with forceRemote reaches the local instance over TCP', async () => {
    const a = await nodes.start('a', { local: 'reference' })
    const callers: string[] = []
    await a.provide(
      'who',
      { am: (value: unknown) => value },
      {
        use: [
          (context, next) => {
            callers.push(context.caller.address)
            return next()
          },
        ],
      },
    )
    const value = { deep: [1] }
    expect(await a.callCb('who', 'am', [value])).toBe(value)
    expect(await a.callCb('who', 'am', [value], { forceRemote: true })).toEqual(value)
    expect(await a.callCb('who', 'am', [value], { forceRemote: true })).not.toBe(value)
    expect(a.inspect().rpc.peers.peers).toHaveLength(1)
    expect(callers[0]).toBe(a.rpcAddress)
    expect(new Set(callers).size).toBe(2)
  })
})

describe('an unresponsive instance', () => {
  it('is tried last after five timeouts, and used again after it has recovered', async () => {
    await using net = createTestNetwork()
    const [a, b, c] = [await net.node({ name: 'a' }), await net.node({ name: 'b' }), await net.node({ name: 'c' })]
    let hangs = true
    let calls = 0
    const get = (): unknown => {
      calls++
      return hangs ? new Promise(() => {}) : 'b'
    }
    await b.provide('work', { get })
    await c.provide('work', { get: () => 'c' })
    await net.settled()
    for (let i = 0; i < 5; i++) await rejection(net.run(a.callCb('work', 'get', [], { nodes: ['b'], timeout: 50 })))
    expect([calls, a.inspect().rpc.circuits.ejections]).toEqual([5, 1])
    calls = 0
    // Without the circuit breaker b would get half of the calls. With it, b gets at most one trial call.
    const call = (): Promise<unknown> =>
      net.run(a.callCb('work', 'get', [], { idempotent: true, hedge: 100, timeout: 5_000 }))
    for (let i = 0; i < 12; i++) expect(await call()).toBe('c')
    expect(calls).toBeLessThanOrEqual(1)
    hangs = false
    await net.advance(60_000)
    const seen = new Set<unknown>()
    for (let i = 0; i < 40; i++) seen.add(await call())
    expect([...seen].sort()).toEqual(['b', 'c'])
    expect(a.inspect().rpc.circuits.ejected).toBe(0)
  })

  it('is avoided even if it is the local instance', async () => {
    await using net = createTestNetwork()
    const [a, b] = [await net.node({ name: 'a' }), await net.node({ name: 'b' })]
    await a.provide('work', { get: () => new Promise(() => {}) })
    await b.provide('work', { get: () => 'b' })
    await net.settled()
    const call = (): Promise<unknown> => net.run(a.callCb('work', 'get', [], { policy: 'random', timeout: 50 }))
    for (let i = 0; i < 5; i++) expect(await rejection(call())).toMatchObject({ code: 'DEADLINE_EXCEEDED', node: 'a' })
    expect(await call()).toBe('b')
  })
})
