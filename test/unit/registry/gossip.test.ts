import { describe, expect, test } from 'vitest'
import { decodeMessage, encodeMessage } from '../../../src/registry/records/codec.ts'
import type { Registry } from '../../../src/registry/registry.ts'
import {
  BOOT_1,
  BOOT_2,
  BOOT_3,
  exchange,
  member,
  methodsOf,
  newCluster,
  newRegistry,
  provideRunning,
  pushPull,
  recordSetsOf,
  takeBroadcast,
  takeEvents,
} from '../../support/registry/registry-cluster.ts'

const FRESH_A = { fresh: true, key: 'registry/a' }
const NOT_FRESH = { fresh: false }

/** Returns the revision and the services that a registry holds for a node. */
function held(registry: Registry, node: string): string[] {
  const set = recordSetsOf(registry).find((each) => each.node === node)
  return set === undefined ? [] : [`rev ${set.rev}`, ...set.records.map((record) => record.service)]
}

describe('a change', () => {
  test('is applied and forwarded the first time, and a duplicate is dropped as stale', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    const bytes = takeBroadcast(a)
    expect(b.handleMessage(bytes)).toEqual(FRESH_A)
    expect(takeEvents(b)).toEqual(['up a/users'])
    expect(b.handleMessage(bytes)).toEqual(NOT_FRESH)
    expect(takeEvents(b)).toEqual([])
    expect(b.inspect().drops.stale).toBe(1)
  })

  test('needs no push/pull if the last of five messages arrives, whichever earlier ones are lost', () => {
    for (let lost = 0; lost < 16; lost++) {
      const [a, b] = newCluster('a', 'b') as [Registry, Registry]
      for (let i = 0; i < 5; i++) {
        provideRunning(a, `s${i}`, 1_000 + i)
        const bytes = takeBroadcast(a)
        if (i === 4 || (lost & (1 << i)) === 0) b.handleMessage(bytes)
      }
      expect(takeEvents(b).filter((line) => line.startsWith('sync'))).toEqual([])
      expect(held(b, 'a')).toEqual(['rev 5', 's0', 's1', 's2', 's3', 's4'])
    }
  })

  test('includes recent removals, so a later change makes up for a lost removal', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'old')
    provideRunning(a, 'kept')
    b.handleMessage(takeBroadcast(a))
    a.withdraw('old', 1_001)
    takeBroadcast(a) // lost
    provideRunning(a, 'new')
    b.handleMessage(takeBroadcast(a))
    expect(takeEvents(b).sort()).toEqual(['down a/old', 'up a/kept', 'up a/new', 'up a/old'])
    expect(held(b, 'a')).toEqual(['rev 4', 'kept', 'new'])
  })

  test('omits old changes, and a receiver that lacks one requests it', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'old', 1_000)
    takeBroadcast(a) // lost
    provideRunning(a, 'new', 1_000 + 60_000)
    const bytes = takeBroadcast(a)
    expect(decodeMessage(bytes)).toMatchObject({ kind: 'change', base: 1, rev: 2, records: [{ service: 'new' }] })
    expect(b.handleMessage(bytes)).toEqual(NOT_FRESH)
    expect(takeEvents(b)).toEqual(['sync a'])
    expect(b.behind()).toEqual(['a'])
    expect(b.handleMessage(bytes)).toEqual(NOT_FRESH)
    expect(takeEvents(b)).toEqual([])
    exchange(b, a)
    expect(b.behind()).toEqual([])
    expect(held(b, 'a')).toEqual(['rev 2', 'new', 'old'])
  })

  test('never exceeds the packet size, however many services there are', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    for (let i = 0; i < 100; i++) {
      provideRunning(a, `service-${i}`)
      const bytes = takeBroadcast(a)
      expect(bytes.length).toBeLessThanOrEqual(1_200)
      if (i % 5 === 4) b.handleMessage(bytes) // four of five are lost
    }
    expect(takeEvents(b).filter((line) => line.startsWith('sync'))).toEqual([])
    expect(held(b, 'a')).toHaveLength(101)
  })

  test('that is too large for a packet is only announced, and is fetched', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    a.provide({ service: 'big', status: 'running', methods: methodsOf(5_000) }, 1)
    const bytes = takeBroadcast(a)
    expect(decodeMessage(bytes)?.kind).toBe('announce')
    expect(b.handleMessage(bytes)).toEqual(NOT_FRESH)
    expect(takeEvents(b)).toEqual(['sync a'])
    exchange(b, a)
    expect(takeEvents(b)).toEqual(['up a/big'])
  })

  test('has its base after the removals that the owner has forgotten', () => {
    const a = newRegistry('a', { packetBytesMax: 60_000 })
    for (let i = 0; i < 300; i++) {
      provideRunning(a, `s${i}`)
      a.withdraw(`s${i}`, 1_000)
    }
    expect(decodeMessage(takeBroadcast(a))).toMatchObject({ kind: 'change', base: 2 * (300 - 256), rev: 600 })
  })

  test("about the receiver's own services is ignored and counted", () => {
    const [a] = newCluster('a', 'b') as [Registry]
    const twin = newRegistry('a', { bootId: BOOT_2 })
    provideRunning(twin, 'users')
    expect(a.handleMessage(takeBroadcast(twin))).toEqual(NOT_FRESH)
    expect(a.getNodes('users')).toEqual([])
    expect(a.inspect().drops.own).toBe(1)
    expect(a.rivalBootId()).toBe(BOOT_2)
  })

  test('that exceeds the per-node limits is dropped and counted, and has no effect', () => {
    const [, b] = newCluster('a', 'b') as [Registry, Registry]
    const records = (count: number, base: number) =>
      Array.from({ length: count }, (_, i) => ({
        node: 'a',
        bootId: BOOT_1,
        service: `s${base + i}`,
        version: '',
        status: 'running' as const,
        statusAt: 1,
        reason: undefined,
        methods: [],
        meta: {},
        rev: base + i + 1,
        weight: 0,
      }))
    const change = { kind: 'change', node: 'a', bootId: BOOT_1, removed: [] } as const
    expect(b.handleMessage(encodeMessage({ ...change, base: 0, rev: 1_024, records: records(1_024, 0) })).fresh).toBe(
      true,
    )
    const over = encodeMessage({ ...change, base: 1_024, rev: 1_025, records: records(1, 1_024) })
    expect(b.handleMessage(over)).toEqual(NOT_FRESH)
    expect(b.inspect().drops.tooLarge).toBe(1)
    expect(held(b, 'a')).toHaveLength(1_025)
  })

  test('is counted as foreign, malformed or misplaced if it cannot be used', () => {
    const a = newRegistry('a')
    expect(a.handleMessage(Uint8Array.of(1, 2, 3))).toEqual(NOT_FRESH)
    expect(a.handleMessage(Uint8Array.of(0x53, 0x48, 1, 1, 0xc1))).toEqual(NOT_FRESH)
    expect(a.handleMessage(a.localState(undefined))).toEqual(NOT_FRESH)
    expect(a.inspect().drops).toMatchObject({ foreign: 1, malformed: 1, misplaced: 1 })
  })
})

describe('a boot ID', () => {
  test('that is newer replaces all records of the older boot, whose messages become stale', () => {
    const b = newRegistry('b')
    const first = newRegistry('a', { bootId: BOOT_1 })
    const second = newRegistry('a', { bootId: BOOT_2 })
    provideRunning(first, 'old')
    provideRunning(first, 'both')
    provideRunning(second, 'both')
    const [older, newer] = [takeBroadcast(first), takeBroadcast(second)]
    b.handleMember(member('a'))
    b.handleMessage(older)
    takeEvents(b)
    expect(b.handleMessage(newer)).toEqual(FRESH_A)
    expect(takeEvents(b)).toEqual([]) // Nothing changes until membership reports the new boot.
    b.handleMember(member('a', { bootId: BOOT_2, rpcAddress: 'a:2' }))
    const events = takeEvents(b)
    expect(events.slice(0, 2).sort()).toEqual(['down a/both', 'down a/old'])
    expect(events.slice(2)).toEqual(['up a/both'])
    expect(b.handleMessage(older)).toEqual(NOT_FRESH)
    expect(b.getInstances('both')[0]?.address).toBe('a:2')
  })

  test('that is older is accepted again if membership switches back to it, as in a name conflict', () => {
    const b = newRegistry('b')
    const newer = newRegistry('a', { bootId: BOOT_2 })
    provideRunning(newer, 'users')
    b.handleMember(member('a', { bootId: BOOT_2 }))
    b.handleMessage(takeBroadcast(newer))
    b.handleMember(member('a', { bootId: BOOT_1 }))
    expect(b.getNodes('users')).toEqual([])
    const older = newRegistry('a', { bootId: BOOT_1 })
    provideRunning(older, 'billing')
    b.handleMessage(takeBroadcast(older))
    expect(b.getNodes('billing')).toEqual(['a'])
    b.handleMember(member('a', { bootId: BOOT_2 }))
    expect([b.getNodes('users'), b.getNodes('billing')]).toEqual([['a'], []])
  })

  test('of a rival is forgotten only when the node adopts one that is at least as high', () => {
    const [a] = newCluster('a', 'b') as [Registry]
    const twin = newRegistry('a', { bootId: BOOT_3 })
    provideRunning(twin, 'users')
    a.handleMessage(takeBroadcast(twin))
    a.adoptBootId(BOOT_2)
    expect(a.rivalBootId()).toBe(BOOT_3)
    a.adoptBootId(BOOT_3)
    expect(a.rivalBootId()).toBeUndefined()
  })

  test('that a running node adopts carries over all of its services', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    provideRunning(a, 'gone')
    a.withdraw('gone', 2)
    b.handleMessage(takeBroadcast(a))
    a.adoptBootId(BOOT_3)
    b.handleMember(member('a', { bootId: BOOT_3 }))
    expect(b.getNodes('users')).toEqual([])
    b.handleMessage(takeBroadcast(a))
    expect(b.getNodes('users')).toEqual(['a'])
    expect(held(b, 'a')).toEqual(['rev 3', 'users'])
    expect(takeEvents(a).filter((line) => line.startsWith('down'))).toEqual([])
  })
})

describe('push/pull', () => {
  test("gives a joining node all services in one exchange, and gives the seed the joiner's services", () => {
    const names = Array.from({ length: 20 }, (_, i) => `n${i}`)
    const cluster = newCluster(...names)
    const seed = cluster[0]!
    for (const each of cluster) {
      provideRunning(each, 'users')
      if (each !== seed) seed.handleMessage(takeBroadcast(each))
    }
    const joiner = newRegistry('joiner')
    provideRunning(joiner, 'users')
    for (const name of names) joiner.handleMember(member(name))
    seed.handleMember(member('joiner'))
    pushPull(joiner, seed)
    expect(joiner.getNodes('users')).toHaveLength(21)
    expect(seed.getNodes('users')).toHaveLength(21)
    expect(recordSetsOf(joiner)).toEqual(recordSetsOf(seed))
  })

  test('does not transfer records again that arrived before membership reported their node', () => {
    const [a, b] = [newRegistry('a'), newRegistry('b')]
    provideRunning(a, 'users')
    const reply = () => decodeMessage(a.localState(b.localState(undefined)))
    expect(reply()).toMatchObject({ sets: [{ node: 'a' }] })
    b.handleMessage(takeBroadcast(a))
    expect(reply()).toMatchObject({ sets: [] })
  })

  test('answers an empty or invalid digest with all records', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    for (const asked of [new Uint8Array(0), Uint8Array.of(0xff, 1)]) b.mergeState(a.localState(asked))
    expect(b.getNodes('users')).toEqual(['a'])
  })

  test('stays within its byte budget and transfers the rest in later exchanges', () => {
    const small = { syncBytesMax: 10_000 }
    const a = newRegistry('a', small)
    const b = newRegistry('b', small)
    const owners = Array.from({ length: 10 }, (_, i) => newRegistry(`n${i}`))
    for (const owner of owners) {
      owner.provide({ service: 'users', status: 'running', methods: methodsOf(4_000) }, 1)
      const { node } = owner.inspect()
      for (const each of [a, b]) each.handleMember(member(node))
      pushPull(a, owner)
    }
    const counts: number[] = []
    while (b.getNodes('users').length < 10) {
      expect(b.localState(undefined).length).toBeLessThan(1_000)
      pushPull(b, a)
      counts.push(b.getNodes('users').length)
    }
    expect(counts).toEqual([2, 4, 6, 8, 10])
  })

  test('does not transfer the records of dead nodes', () => {
    const [a, b, c] = newCluster('a', 'b', 'c') as [Registry, Registry, Registry]
    provideRunning(a, 'users')
    b.handleMessage(takeBroadcast(a))
    b.handleMember(member('a', { state: 'dead' }))
    pushPull(c, b)
    expect(c.getNodes('users')).toEqual([])
  })
})
