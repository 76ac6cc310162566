/** Rejoining after a leave, and name conflicts, with real sockets in one process. */
import { afterEach, describe, expect, it } from 'vitest'
import { isShoalError, type MemberEvent, type ShoalNode } from '../../../src/index.ts'
import { memberOf, onFault, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Records the events about a member, except suspicions and their refutations, which a busy machine can cause. */
function eventsOf(node: ShoalNode, name: string): string[] {
  const events: string[] = []
  node.on('member', ({ type, member }: MemberEvent) => {
    if (member.name === name && type !== 'suspect' && type !== 'alive') events.push(type)
  })
  return events
}

describe('leave, then join on the same node', () => {
  it('is seen as a leave and a join, and services can be provided and called again', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    const registration = await c.provide('users', { get: () => 'first' })
    await Promise.all([a, b].map((node) => node.waitForServices(['users'])))
    const seen = [eventsOf(a, 'c'), eventsOf(b, 'c')]
    await c.leave()
    for (const node of [a, b]) await until('c has left', () => stateOf(node, 'c') === 'left')
    expect(isShoalError(await rejection(c.provide('users', { get: () => 'lost' })), 'CLOSED')).toBe(true)

    const results = await c.join([b.address])
    expect(results).toMatchObject([{ seed: b.address, error: undefined }])
    for (const node of [a, b]) await until('c is back', () => stateOf(node, 'c') === 'alive')
    expect(a.getNodes('users')).toEqual([])
    expect(registration.status).toBe('stopped')
    await c.provide('users', { get: () => 'second' })
    await Promise.all([a, b].map((node) => node.waitForServices(['users'])))
    expect(await a.callCb('users', 'get', [])).toBe('second')
    for (const events of seen) expect(events).toEqual(['leave', 'join'])

    await c.leave()
    for (const node of [a, b]) await until('c has left again', () => stateOf(node, 'c') === 'left')
    await c.close()
    expect(isShoalError(await rejection(c.join([b.address])), 'CLOSED')).toBe(true)
  })

  it('uses the configured seeds if join is given none', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    await b.leave()
    await until('b has left', () => stateOf(a, 'b') === 'left')
    expect(await b.join([])).toEqual([])
    await until('b is back', () => stateOf(a, 'b') === 'alive')
  })

  it('a join waits for a running leave, and a join with invalid seeds has no effect', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const seen = eventsOf(a, 'b')
    const leaving = b.leave()
    expect(isShoalError(await rejection(b.join(['nonsense:port:x'])), 'INVALID_OPTION')).toBe(true)
    expect(b.leave()).toBe(leaving)
    const joins = [b.join([a.address]), b.join([a.address])]
    await leaving
    for (const results of await Promise.all(joins)) expect(results[0]?.error).toBeUndefined()
    await until('b left and came back', () => seen.length >= 2)
    expect(seen).toEqual(['leave', 'join'])
    expect(b.leave()).not.toBe(leaving)
  })
})

describe('a name that is taken', () => {
  it('by a live node makes createNode reject with NAME_CONFLICT, and does not disturb that node', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    await c.provide('users', { get: () => 'the first' })
    await a.waitForServices(['users'])
    const seen = [eventsOf(a, 'c'), eventsOf(b, 'c')]
    const error = await rejection(nodes.start('c'))
    expect(isShoalError(error, 'NAME_CONFLICT'), String(error)).toBe(true)
    expect((error as Error).message).toContain(c.address)
    expect(memberOf(a, 'c')).toMatchObject({ state: 'alive', address: c.address })
    expect(await a.callCb('users', 'get', [])).toBe('the first')
    for (const events of seen) expect(events.filter((type) => type !== 'conflict')).toEqual([])
  })

  it('by a crashed node can be reused at another address, including for its services', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    await c.provide('users', { get: () => 'first life' })
    await a.waitForServices(['users'])
    await c.close()
    const again = await nodes.start('c')
    expect(again.address).not.toBe(c.address)
    await again.provide('users', { get: () => 'second life' })
    for (const node of [a, b]) {
      await until('c is alive where it is now', () => memberOf(node, 'c')?.address === again.address, {
        within: 60_000,
      })
      await until('it answers', async () => (await node.callCb('users', 'get', []).catch(() => '')) === 'second life')
    }
  })

  it('stays with the older node when two clusters merge, and the newer node reports a fault and leaves', async () => {
    const older = await nodes.start('twin')
    const [b, c] = [await nodes.start('b'), await nodes.start('c', { seeds: [] })]
    const newer = await nodes.start('twin', { seeds: [c.address] })
    await until('each side is complete', () => stateOf(b, 'twin') === 'alive' && stateOf(c, 'twin') === 'alive')
    const faults: Error[] = []
    onFault(newer, (error) => faults.push(error))
    const own = eventsOf(newer, 'twin')
    const kept = eventsOf(older, 'twin')
    await b.join([c.address])
    await until('the newer one left', () => stateOf(newer, 'twin') === 'left', { within: 60_000 })
    expect(faults.map((error) => isShoalError(error, 'NAME_CONFLICT'))).toEqual([true])
    expect([...new Set(own)]).toEqual(['conflict', 'leave'])
    expect(kept).not.toContain('leave')
    for (const node of [b, c]) {
      await until('all see the older', () => memberOf(node, 'twin')?.address === older.address)
      expect(stateOf(node, 'twin')).toBe('alive')
    }
  })

  it('makes the newer node fail its liveness check until it rejoins, and a later leave does not', async () => {
    const older = await nodes.start('twin')
    const newer = await nodes.start('twin', { seeds: [] })
    const lost = gate()
    newer.on('fault', (fault) => isShoalError(fault, 'NAME_CONFLICT') && lost.open())
    await newer.join([older.address])
    await lost.opened
    expect([older.health().live, newer.health().live]).toEqual([true, false])
    await older.close()
    await newer.join([])
    expect(newer.health().live).toBe(true)
    await newer.leave()
    expect(newer.health().live).toBe(true)
  })
})
