/** Service records between nodes: large metadata over real sockets, and the `recheckInterval` option. */
import { afterEach, describe, expect, it } from 'vitest'
import { isShoalError, type RegistryEvent } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

describe('a meta of almost a megabyte', () => {
  it('reaches every node, including late joiners, and each hash always comes with the same meta', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const seen: RegistryEvent[] = []
    b.on('service', (event) => seen.push(event))
    const registration = await a.provide(
      'users',
      { get: () => 1 },
      { meta: { version: 1, text: 'x'.repeat(1_000_000) } },
    )
    const versionAt = (node: typeof a): unknown => node.getInstances('users')[0]?.meta['version']
    await until('b has the first', () => versionAt(b) === 1)
    registration.setMeta({ version: 2, text: 'y'.repeat(1_000_000) })
    await until('b has the second', () => versionAt(b) === 2)
    const c = await nodes.start('c')
    await until('c has the second', () => versionAt(c) === 2)
    expect(c.getInstances('users')[0]?.hash).toBe(a.getInstances('users')[0]?.hash)
    const versionsByHash = new Map<string, Set<unknown>>()
    for (const { instance } of seen) {
      const versions = versionsByHash.get(instance.hash) ?? new Set()
      versionsByHash.set(instance.hash, versions.add(instance.metaPending ? 'pending' : instance.meta['version']))
    }
    for (const versions of versionsByHash.values()) {
      versions.delete('pending')
      expect(versions.size).toBeLessThanOrEqual(1)
    }
  })

  it('is rejected above one megabyte, and the previous meta is kept', async () => {
    const [a] = await nodes.startAll('a')
    const registration = await a.provide('users', { get: () => 1 }, { meta: { version: 1 } })
    const tooLarge = (): void => registration.setMeta({ text: 'x'.repeat(1_100_000) })
    expect(isShoalError(await rejection((async () => tooLarge())()), 'TOO_LARGE')).toBe(true)
    expect(a.getInstances('users')[0]?.meta).toEqual({ version: 1 })
  })
})

describe('recheckInterval', () => {
  it('makes nodes compare their registries over TCP without dropping any message', async () => {
    const a = await nodes.start('a', { recheckInterval: 100 })
    const b = await nodes.start('b', { recheckInterval: 100 })
    await a.provide('users', { get: () => 1 })
    await b.waitForServices(['users'])
    const agrees = (node: typeof a): boolean => node.inspect().registry.rechecks.same > 0
    await until('each has compared, and found the same', () => agrees(a) && agrees(b))
    for (const node of [a, b])
      expect(node.inspect().registry.drops).toMatchObject({ malformed: 0, misplaced: 0, unwanted: 0 })
  })

  it('is at most 10 s by default', async () => {
    const net = createTestNetwork()
    try {
      const a = await net.node({ name: 'a' })
      await net.node({ name: 'b' })
      const counts = [0]
      for (let period = 0; period < 6; period++) {
        await net.advance(10_000)
        counts.push(a.inspect().registry.rechecks.same)
      }
      for (const [i, count] of counts.slice(1).entries()) expect(count).toBeGreaterThan(counts[i] as number)
      expect(counts.at(-1)).toBeLessThanOrEqual(2 * 7) // Both nodes start rechecks, at least 8 s apart.
    } finally {
      await net.close()
    }
  })

  it('must be 0, or between 100 ms and one hour', async () => {
    for (const recheckInterval of [-1, 50, 4e6, Number.NaN, '10' as never]) {
      expect(isShoalError(await rejection(nodes.start('a', { recheckInterval })), 'INVALID_OPTION')).toBe(true)
    }
    await nodes.start('b', { recheckInterval: 0 })
  })
})
