/** The members of a node that libraries build on: `clock`, `bootIdOf` and `onLeave`. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Member, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const never = new Promise<never>(() => {})
let net: TestNetwork
let node: ShoalNode
let faults: Error[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  node = await net.node({ name: 'a' })
  faults = []
  node.on('fault', (error) => faults.push(error))
})
afterEach(() => net.close())

/** Returns the virtual time that `work` takes. */
async function durationOf(work: Promise<unknown>): Promise<number> {
  const startedAt = net.now()
  await net.run(work)
  return net.now() - startedAt
}

describe('node.clock', () => {
  it('follows the virtual time of the test network', async () => {
    const [now, wallTime] = [node.clock.now(), node.clock.wallTime()]
    expect(await net.run(node.clock.sleep(1_500))).toBe(true)
    expect(node.clock.now() - now).toBeCloseTo(1_500, -1)
    expect(node.clock.wallTime() - wallTime).toBeCloseTo(1_500, -1)
    expect(wallTime).toBeGreaterThan(Date.UTC(2000, 0))
  })

  it('keeps running while the node is frozen, but ends no sleep until the thaw', async () => {
    const startedAt = node.clock.now()
    let hasWoken = false
    const sleeping = node.clock.sleep(100).then(() => (hasWoken = true))
    net.freeze(node)
    await net.advance(1_000)
    expect(hasWoken).toBe(false)
    expect(node.clock.now() - startedAt).toBeCloseTo(1_000)
    net.thaw(node)
    expect(await durationOf(sleeping)).toBeLessThan(10)
  })

  it('resolves a sleep with false and clears its timer when the signal is aborted', async () => {
    const controller = new AbortController()
    const { pending } = net.stats()
    const sleeping = node.clock.sleep(1_000, { signal: controller.signal })
    controller.abort()
    expect(net.stats().pending).toBe(pending)
    expect([await sleeping, await node.clock.sleep(1_000, { signal: controller.signal })]).toEqual([false, false])
  })

  it('keeps an endless sleep through leave, and resolves it and all later sleeps with false on close', async () => {
    let result: boolean | undefined
    void node.clock.sleep(Number.POSITIVE_INFINITY).then((hasElapsed) => (result = hasElapsed))
    await net.run(node.leave())
    await net.advance(100)
    expect(result).toBeUndefined()
    await net.run(node.close())
    expect([result, await node.clock.sleep(1)]).toEqual([false, false])
  })

  it.each([-1, Number.NaN, '5'])('rejects a sleep of %o ms with INVALID_ARGUMENT', async (ms) => {
    await expect(node.clock.sleep(ms as number)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  })
})

describe('node.bootIdOf', () => {
  it('returns the same ID on every node, and a higher ID after a restart under the same name', async () => {
    const bootIdOfB = (observer: ShoalNode): string | undefined =>
      observer.bootIdOf(observer.members().find(({ name }) => name === 'b') as Member)
    const b = await net.node({ name: 'b' })
    await net.settled()
    const first = bootIdOfB(b) as string
    expect(bootIdOfB(node)).toBe(first)
    await net.run(b.shutdown())
    await net.node({ name: 'b' })
    await net.settled()
    expect((bootIdOfB(node) as string) > first).toBe(true)
  })

  it('returns undefined for a member that is not a shoal node, and throws for a value that is not a member', () => {
    expect(node.bootIdOf({ ...(node.members()[0] as Member), tags: { role: 'serf' } })).toBeUndefined()
    expect(() => node.bootIdOf('a' as never)).toThrow(/member must be a member from node.members\(\)/)
  })
})

describe('node.onLeave', () => {
  it('lets a hook make and receive calls while the node is not ready, and drains afterwards', async () => {
    const peer = await net.node({ name: 'b' })
    await node.provide('store', { read: () => 'state' })
    await peer.provide('successor', { pull: () => peer.callCb('store', 'read', []) })
    await net.settled()
    const seen: unknown[] = []
    node.onLeave(async () => {
      seen.push(node.health().ready)
      await node.clock.sleep(500)
      seen.push(await node.callCb('successor', 'pull', []))
    })
    await net.run(node.leave())
    expect([seen, faults, peer.getNodes('store')]).toEqual([[false, 'state'], [], []])
  })

  it('runs a hook once per leave until the hook is removed, and not on close', async () => {
    const calls: string[] = []
    const remove = node.onLeave(() => calls.push('removed later'))
    node.onLeave(() => calls.push('kept'))
    await net.run(Promise.all([node.leave(), node.leave()]))
    await net.run(node.join([]))
    remove()
    await net.run(node.leave())
    await net.run(node.join([]))
    await net.run(node.close())
    expect(calls).toEqual(['removed later', 'kept', 'kept'])
  })

  it('emits a fault for each hook or waitUntil that fails, and still waits for the other hooks', async () => {
    const failure = new Error('no successor')
    node.onLeave(() => {
      throw failure
    })
    node.onLeave(() => Promise.reject(failure))
    node.onLeave(({ waitUntil }) => waitUntil(Promise.reject(failure)))
    node.onLeave(() => node.clock.sleep(300))
    expect(await durationOf(node.leave())).toBeCloseTo(300, -2)
    const fault = { code: 'SERVICE_FAILED', message: 'an onLeave hook failed: no successor', cause: failure }
    expect(faults).toMatchObject([fault, fault, fault])
  })

  it('aborts a hanging hook after half of drain, and leaves the other half to in-flight calls', async () => {
    await node.provide('jobs', { run: (ms: number) => node.clock.sleep(ms) })
    let abortedAt = 0
    node.onLeave(({ signal }) => {
      signal.addEventListener('abort', () => (abortedAt = net.now()))
      return never
    })
    const startedAt = net.now()
    const leaving = node.leave({ drain: 4_000 })
    await net.advance(1_900)
    const [quick, slow] = [node.callCb('jobs', 'run', [2_000]), node.callCb('jobs', 'run', [20_000])]
    slow.catch(() => {})
    await net.run(leaving)
    expect(await Promise.race([quick, 'still running'])).toBe(true)
    expect(abortedAt - startedAt).toBeCloseTo(2_000, -2)
    expect(net.now() - startedAt).toBeCloseTo(4_000, -2)
    expect(faults).toMatchObject([{ code: 'SERVICE_FAILED', message: expect.stringContaining('within 2000 ms') }])
  })

  it.each([
    [3_000, 3_000],
    [Number.POSITIVE_INFINITY, 4_000],
  ])('with waitUntil for %d ms, drains at once and announces the leave after %d ms', async (workMs, leaveMs) => {
    await node.provide('jobs', { run: () => {} })
    node.onLeave(({ waitUntil }) => waitUntil(node.clock.sleep(workMs)))
    const leaving = node.leave({ drain: 4_000 })
    await net.advance(10)
    expect(node.getNodes('jobs')).toEqual([])
    await net.advance(leaveMs - 110)
    expect(node.members()[0]?.state).toBe('alive')
    expect(await durationOf(leaving)).toBeLessThan(200)
    expect(faults).toEqual([])
  })

  it('stops waiting for a hook when the node is closed, even without a drain limit', async () => {
    await node.provide('jobs', { run: () => {} })
    node.onLeave(() => never)
    const leaving = node.leave({ drain: Number.POSITIVE_INFINITY })
    await net.advance(100)
    expect(await durationOf(Promise.all([leaving, node.close()]))).toBeLessThan(100)
    expect(faults).toEqual([])
  })

  it('throws INVALID_ARGUMENT if the hook is not a function', () => {
    expect(() => node.onLeave('later' as never)).toThrow(/hook must be a function/)
  })
})
