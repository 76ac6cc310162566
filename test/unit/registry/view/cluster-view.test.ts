import { describe, expect, test } from 'vitest'
import type { MemberView } from '../../../../src/registry/records/effects.ts'
import { NodeRecords } from '../../../../src/registry/records/node-records.ts'
import { SERVICE_STATUSES, type ServiceStatus } from '../../../../src/registry/records/record.ts'
import type { Registry } from '../../../../src/registry/registry.ts'
import { EarlyRecordBuffer } from '../../../../src/registry/view/early-records.ts'
import {
  BOOT_1,
  BOOT_2,
  member,
  methodsOf,
  newCluster,
  newRegistry,
  provideRunning,
  takeBroadcast,
  takeEvents,
} from '../../../support/registry/registry-cluster.ts'

function pair(): [Registry, Registry] {
  const [a, b] = newCluster('a', 'b') as [Registry, Registry]
  provideRunning(a, 'users')
  b.handleMessage(takeBroadcast(a))
  takeEvents(b)
  return [a, b]
}

describe('membership decides which instances are listed:', () => {
  test('a suspected node stays listed, and a dead or departed node is delisted until it returns', () => {
    for (const state of ['dead', 'left'] as const) {
      const [, b] = pair()
      b.handleMember(member('a', { state: 'suspect' }))
      expect(takeEvents(b)).toEqual([])
      expect(b.getNodes('users')).toEqual(['a'])
      b.handleMember(member('a', { state }))
      expect(takeEvents(b)).toEqual(['down a/users'])
      expect([b.getNodes('users'), b.instancesOf('a'), b.candidates('users', {}, ['a'])]).toEqual([[], [], []])
      b.handleMember(member('a'))
      expect(takeEvents(b)).toEqual(['up a/users'])
    }
  })

  test('a change that arrives while its node is dead takes effect when the node returns', () => {
    const [a, b] = pair()
    b.handleMember(member('a', { state: 'dead', bootId: undefined, rpcAddress: undefined }))
    a.setMeta('users', { zone: 'x' }, 5)
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a'))
    expect(b.getInstances('users')[0]?.meta).toEqual({ zone: 'x' })
  })

  test('a removed node loses its records, but its service names are remembered', () => {
    const [, b] = pair()
    b.handleMember(member('a', { state: 'gone' }))
    expect(takeEvents(b)).toEqual(['down a/users'])
    b.handleMember(member('a'))
    expect(takeEvents(b)).toEqual([])
    expect(b.getServices()).toEqual({ running: new Map(), seen: ['users'] })
    expect(b.inspect().nodes).toBe(2)
  })

  test('records that arrive before their node are forwarded, and are listed once membership reports the boot ID', () => {
    const a = newRegistry('a')
    const b = newRegistry('b')
    provideRunning(a, 'users')
    expect(b.handleMessage(takeBroadcast(a)).fresh).toBe(true)
    expect(b.getNodes('users')).toEqual([])
    expect(b.inspect().early).toBe(1)
    b.handleMember(member('a', { bootId: undefined }))
    expect(b.getNodes('users')).toEqual([])
    b.handleMember(member('a'))
    expect(takeEvents(b)).toEqual(['up a/users'])
    expect(b.inspect().early).toBe(0)
  })

  test('an announcement that arrives before its node causes a push/pull only once the node is known', () => {
    const a = newRegistry('a')
    const b = newRegistry('b')
    a.provide({ service: 'big', status: 'running', methods: methodsOf(5_000) }, 1)
    b.handleMessage(takeBroadcast(a))
    expect(takeEvents(b)).toEqual([])
    b.handleMember(member('a'))
    expect(takeEvents(b)).toEqual(['sync a'])
    b.handleMember(member('a', { state: 'suspect' }))
    expect(takeEvents(b)).toEqual([])
  })

  test('a node without an RPC address is not listed until it has one', () => {
    const a = newRegistry('a')
    const b = newRegistry('b')
    provideRunning(a, 'users')
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a', { rpcAddress: undefined }))
    expect(b.getNodes('users')).toEqual([])
    b.handleMember(member('a', { rpcAddress: 'a:9' }))
    expect(b.getInstances('users')[0]?.address).toBe('a:9')
  })

  test('the buffer of early records evicts and counts the oldest entries at its node or byte limit', () => {
    const heavy = methodsOf(1_000)
    for (const limits of [{ earlyNodesMax: 3 }, { earlyBytesMax: 3_600 }]) {
      const b = newRegistry('b', limits)
      for (let i = 0; i < 10; i++) {
        const owner = newRegistry(`n${i}`)
        owner.provide({ service: 'users', status: 'running', methods: heavy }, 1)
        b.handleMessage(takeBroadcast(owner))
      }
      expect(b.inspect()).toMatchObject({ early: 3, drops: { earlyEvicted: 7 } })
      for (let i = 0; i < 10; i++) b.handleMember(member(`n${i}`))
      expect(b.getNodes('users').sort()).toEqual(['n7', 'n8', 'n9'])
    }
  })
})

describe('a service', () => {
  test('is listed only while its status is running', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    a.provide({ service: 'users' }, 1)
    for (const status of SERVICE_STATUSES) {
      a.setStatus('users', { status, reason: 'test', at: 2 })
      b.handleMessage(takeBroadcast(a))
      for (const each of [a, b]) expect(each.getNodes('users')).toEqual(status === 'running' ? ['a'] : [])
      expect(b.instancesOf('a')[0]).toMatchObject({ status, reason: 'test', statusAt: 2 })
    }
  })

  test('emits up, update and down events, and down carries the new status', () => {
    const [a, b] = pair()
    a.setMeta('users', { zone: 'x' }, 5)
    b.handleMessage(takeBroadcast(a))
    a.setStatus('users', { status: 'draining', reason: 'deploy', at: 6 })
    b.handleMessage(takeBroadcast(a))
    const events = b.drain().map((effect) => (effect.type === 'event' ? effect.event : undefined))
    expect(events.map((event) => event?.type)).toEqual(['update', 'down'])
    expect(events[1]?.instance).toMatchObject({ status: 'draining', reason: 'deploy', statusAt: 6 })
  })

  test('of the local node is listed first and marked as local', () => {
    const [a, b] = pair()
    takeEvents(a)
    provideRunning(b, 'users')
    expect(takeEvents(b)).toEqual(['up b/users'])
    for (let i = 0; i < 20; i++) expect(b.getNodes('users')).toEqual(['b', 'a'])
    expect(b.getInstances('users').map((each) => each.local)).toEqual([true, false])
    b.withdraw('users', 5)
    expect(takeEvents(b)).toEqual(['down b/users'])
  })

  test('has frozen instances that keep their identity until they change', () => {
    const [a, b] = pair()
    const before = b.getInstances('users')[0]!
    expect(Object.isFrozen(before)).toBe(true)
    expect(before).toEqual({
      node: 'a',
      service: 'users',
      version: '1.0.0',
      status: 'running',
      statusAt: 1_000,
      reason: undefined,
      methods: ['get', 'put'],
      meta: {},
      metaPending: false,
      weight: 1,
      hash: expect.stringMatching(/^[0-9a-f]{14}$/),
      address: 'a:1',
      local: false,
    })
    provideRunning(a, 'billing')
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a', { state: 'suspect' }))
    b.handleMember(member('a', { state: 'dead' }))
    b.handleMember(member('a'))
    expect(b.getInstances('users')[0]).toBe(before)
    expect(b.instancesOf('a')).toContain(before)
  })
})

describe('selection', () => {
  test('of named nodes keeps the given order, includes nodes without the service, and omits unknown nodes', () => {
    const [, b] = pair()
    expect(b.candidates('other', {}, ['b', 'nobody', 'a'])).toEqual([
      { node: 'b', bootId: BOOT_1, address: 'b:1', local: true },
      { node: 'a', bootId: BOOT_1, address: 'a:1', local: false },
    ])
    expect(b.candidates('users', {}).map((each) => each.node)).toEqual(['a'])
  })
})

describe('the cached candidates of a service', () => {
  const nodes = (registry: Registry, criteria = {}): string[] =>
    registry.candidates('users', criteria).map(({ node }) => node)

  test('follow membership changes: suspicion, death, return, a new address and a restart', () => {
    const [a, b] = pair()
    provideRunning(b, 'users')
    const localLast = { localFirst: false }
    b.handleMember(member('a', { state: 'suspect' }))
    expect([nodes(b), nodes(b, localLast)]).toEqual([
      ['b', 'a'],
      ['b', 'a'],
    ])
    b.handleMember(member('a', { state: 'dead' }))
    expect([nodes(b), nodes(b, localLast)]).toEqual([['b'], ['b']])
    b.handleMember(member('a', { rpcAddress: 'a:2' }))
    expect(b.candidates('users', {})[1]?.address).toBe('a:2')
    b.handleMember(member('a', { bootId: BOOT_2, rpcAddress: 'a:3' }))
    expect(nodes(b)).toEqual(['b'])
    a.adoptBootId(BOOT_2)
    b.handleMessage(takeBroadcast(a))
    expect(b.candidates('users', {})[1]).toMatchObject({ bootId: BOOT_2, address: 'a:3' })
  })

  test('follow service changes: a local pause, a new service and a withdrawal', () => {
    const [a, b] = pair()
    provideRunning(b, 'users')
    expect(nodes(b)).toEqual(['b', 'a'])
    b.setStatus('users', { status: 'paused', at: 5, reason: '' })
    expect(nodes(b)).toEqual(['a'])
    provideRunning(a, 'other')
    b.handleMessage(takeBroadcast(a))
    expect(b.candidates('other', {}).map(({ node }) => node)).toEqual(['a'])
    a.withdraw('users', 6)
    b.handleMessage(takeBroadcast(a))
    expect(nodes(b)).toEqual([])
  })

  test('have a fast path for the first candidate, except with `where` or with only a local instance', () => {
    const [a, b] = pair()
    expect(b.firstCandidate('users', {})?.node).toBe('a')
    provideRunning(b, 'users')
    expect(b.firstCandidate('users', {})?.node).toBe('b')
    provideRunning(b, 'own')
    expect(b.firstCandidate('own', {})).toBe(undefined)
    const where = (): never => {
      throw new Error('asked')
    }
    expect([b.firstCandidate('users', { where }), b.firstCandidate('users', { version: '*' })]).toEqual([
      undefined,
      expect.objectContaining({ node: 'b' }),
    ])
    expect(a.firstCandidate('nothing', {})).toBe(undefined)
  })
})

describe('whether a service stopped on purpose depends on its last instance, whatever happens to the node later:', () => {
  type Step = (a: Registry, b: Registry) => void
  const become =
    (fields: Partial<MemberView>): Step =>
    (_a, b) =>
      b.handleMember(member('a', fields))
  const status =
    (next: ServiceStatus): Step =>
    (a, b) => {
      a.setStatus('users', { status: next, at: 5 })
      b.handleMessage(takeBroadcast(a))
    }
  const withdrawn: Step = (a, b) => {
    a.withdraw('users', 5)
    b.handleMessage(takeBroadcast(a))
  }
  const elsewhere: Step = (_a, b) => b.provide({ service: 'users', status: 'starting', methods: [] }, 6)
  const [died, left] = [become({ state: 'dead' }), become({ state: 'left' })]

  test.each<[string, boolean, readonly Step[]]>([
    ['died', false, [died]],
    ['failed', false, [status('failed')]],
    ['was paused', true, [status('paused')]],
    ['was withdrawn', true, [withdrawn]],
    ['left', true, [left]],
    ['failed, and was stopped', true, [status('failed'), status('stopped')]],
    ['died, and was removed', true, [died, left]],
    ['was paused, and another one does not start', false, [status('paused'), elsewhere]],
  ])('%s', (_what, isIntentional, steps) => {
    const afterwards: Step[][] = [
      [],
      [become({ state: 'dead' })],
      [become({ state: 'gone' })],
      [become({ bootId: BOOT_2 })], // without the service
      [become({ state: 'gone' }), become({ bootId: BOOT_2 }), become({ state: 'suspect', bootId: BOOT_2 })],
    ]
    for (const further of afterwards) {
      const [a, b] = pair()
      expect(b.isEnded('users')).toBe(false)
      for (const step of [...steps, ...further]) step(a, b)
      expect(b.isEnded('users')).toBe(isIntentional)
    }
  })
})

test('inspect() returns plain JSON', () => {
  const [, b] = pair()
  provideRunning(b, 'billing')
  const seen = b.inspect()
  expect(JSON.parse(JSON.stringify(seen))).toEqual(seen)
  expect(seen).toMatchObject({
    node: 'b',
    bootId: BOOT_1,
    rev: 1,
    nodes: 2,
    early: 0,
    services: { users: 1, billing: 1 },
  })
})

test('the buffered records of a newer boot are not replaced by the records of an older boot', () => {
  const buffer = new EarlyRecordBuffer({ nodesMax: 10, weightMax: 10_000 })
  buffer.add(new NodeRecords('a', BOOT_2))
  buffer.add(new NodeRecords('a', BOOT_1))
  expect(buffer.get('a')?.bootId).toBe(BOOT_2)
})
