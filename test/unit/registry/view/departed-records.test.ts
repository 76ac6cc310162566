import { describe, expect, it } from 'vitest'
import type { Registry } from '../../../../src/registry/registry.ts'
import {
  BOOT_2,
  member,
  newCluster,
  newRegistry,
  provideRunning,
  takeBroadcast,
  takeEvents,
} from '../../../support/registry/registry-cluster.ts'

function join(registry: Registry, name: string): void {
  const owner = newRegistry(name)
  provideRunning(owner, 'jobs')
  registry.handleMember(member(name))
  registry.handleMessage(takeBroadcast(owner))
}

function namesOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}${i}`)
}

/** A hundred members join and depart, one after the other. */
function churn(registry: Registry, state: 'dead' | 'left'): string[] {
  const names = namesOf('worker', 100)
  for (const name of names) {
    join(registry, name)
    registry.handleMember(member(name, { state }))
  }
  takeEvents(registry)
  return names
}

/** Brings the members back, and returns those whose records were still there. */
function stillKnown(registry: Registry, names: readonly string[]): string[] {
  for (const name of names) registry.handleMember(member(name))
  return names.filter((name) => registry.instancesOf(name).length > 0)
}

describe.each(['dead', 'left'] as const)('the records of members whose state is %s', (state) => {
  /** `b` has released the records of `a`, whose service `users` was running and then paused. */
  function released(): { a: Registry; b: Registry; running: Uint8Array } {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    const running = takeBroadcast(a)
    b.handleMessage(running)
    a.setStatus('users', { status: 'paused', at: 2_000 })
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a', { state }))
    churn(b, state)
    return { a, b, running }
  }

  it('are released, except for the most recent ones', () => {
    const registry = newRegistry('b')
    const names = churn(registry, state)
    expect(stillKnown(registry, names)).toEqual(names.slice(-16))
  })

  it('are not restored or forwarded by a late message', () => {
    const { b, running } = released()
    expect(b.handleMessage(running).fresh).toBe(false)
    expect(b.inspect().early).toBe(0)
    expect(stillKnown(b, ['a'])).toEqual([])
  })

  it('are fetched when the member returns, and an older revision is not listed or shared meanwhile', () => {
    const { a, b, running } = released()
    b.handleMember(member('a'))
    expect(b.behind()).toEqual(['a'])
    b.handleMessage(running)
    expect(b.getNodes('users')).toEqual([])
    const c = newRegistry('c')
    c.handleMember(member('a'))
    c.mergeState(b.localState(c.localState(undefined)))
    expect(c.getNodes('users')).toEqual([])
    b.mergeState(a.localState(b.localState(undefined)))
    expect(b.instancesOf('a')).toMatchObject([{ service: 'users', status: 'paused' }])
    expect(b.behind()).toEqual([])
  })

  it('are all listed again when the member returns, even those that a late message has delivered', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    const first = takeBroadcast(a)
    provideRunning(a, 'billing')
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a', { state }))
    churn(b, state)
    b.handleMember(member('a'))
    b.handleMessage(first)
    b.mergeState(a.localState(b.localState(undefined)))
    expect([b.getNodes('users'), b.getNodes('billing')]).toEqual([['a'], ['a']])
  })

  it('do not affect a new process with the same name', () => {
    const { b } = released()
    const restarted = newRegistry('a', { bootId: BOOT_2 })
    provideRunning(restarted, 'users')
    b.handleMessage(takeBroadcast(restarted))
    b.handleMember(member('a', { bootId: BOOT_2 }))
    expect([b.getNodes('users'), b.behind()]).toEqual([['a'], []])
  })
})

it.each([
  { state: 'dead', kept: 200, why: 'a partition heals without fetching them' },
  { state: 'left', kept: 16, why: 'a scale-down frees memory' },
] as const)('if 200 members become $state at once, $kept keep their records, so that $why', ({ state, kept }) => {
  const registry = newRegistry('b')
  const names = namesOf('member', 200)
  for (const name of names) join(registry, name)
  for (const name of names) registry.handleMember(member(name, { state }))
  expect(stillKnown(registry, names)).toHaveLength(kept)
})
