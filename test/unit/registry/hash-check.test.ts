/**
 * The anti-entropy hash check. Two nodes exchange only a hash if their records are equal, and run a push/pull
 * otherwise.
 */
import { describe, expect, test } from 'vitest'
import { decodeMessage, encodeMessage } from '../../../src/registry/records/codec.ts'
import { setHash } from '../../../src/registry/records/content-hash.ts'
import type { Registry } from '../../../src/registry/registry.ts'
import {
  BOOT_1,
  BOOT_2,
  broadcastOf,
  member,
  newCluster,
  newRegistry,
  provideRunning,
  pushPull,
  recordSetsOf,
  settle,
  takeBroadcast,
} from '../../support/registry/registry-cluster.ts'

function sentBy(registry: Registry): { node: string; bytes: Uint8Array }[] {
  return registry.drain().flatMap((effect) => (effect.type === 'send' ? [effect] : []))
}

describe('a hash check', () => {
  test('between nodes with equal records costs one small message and no reply', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    for (let i = 0; i < 100; i++) provideRunning(a, `s${i}`)
    pushPull(a, b)
    settle([a, b])
    a.recheck()
    const [sent] = sentBy(a)
    expect(sent?.bytes.length).toBeLessThan(32)
    b.handleMessage(sent!.bytes)
    expect(b.drain()).toEqual([])
  })

  test('starts a push/pull after a lost update, whichever node sends the hash', () => {
    for (const asks of [0, 1]) {
      const cluster = newCluster('a', 'b') as [Registry, Registry]
      provideRunning(cluster[0], 'users')
      takeBroadcast(cluster[0]) // lost
      const [one, other] = [cluster[asks]!, cluster[1 - asks]!]
      one.recheck()
      other.handleMessage(sentBy(one)[0]!.bytes)
      expect(other.drain()).toContainEqual({ type: 'sync', node: one.inspect().node })
      pushPull(other, one)
      expect(recordSetsOf(one)).toEqual(recordSetsOf(other))
    }
  })

  test('that repairs an update through a third node makes the owner broadcast it again', () => {
    const [a, b, c] = newCluster('a', 'b', 'c') as [Registry, Registry, Registry]
    provideRunning(a, 'users')
    b.handleMessage(takeBroadcast(a)) // lost at c
    pushPull(c, b)
    const [missed] = sentBy(c)
    expect(decodeMessage(missed!.bytes)).toEqual({ kind: 'missed', node: 'a', bootId: BOOT_1, rev: 0 })
    a.handleMessage(missed!.bytes)
    expect(decodeMessage(broadcastOf(a.drain())!)).toMatchObject({ kind: 'change', rev: 1 })
    a.handleMessage(encodeMessage({ kind: 'missed', node: 'a', bootId: BOOT_1, rev: 1 }))
    a.handleMessage(encodeMessage({ kind: 'missed', node: 'a', bootId: BOOT_2, rev: 0 }))
    expect(a.drain()).toEqual([])
  })

  test('that repairs updates of many owners, as after a partition, notifies none of them', () => {
    const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g']
    const [a, b, ...owners] = newCluster(...names) as [Registry, Registry, ...Registry[]]
    for (const owner of owners) {
      provideRunning(owner, 'users')
      b.handleMessage(takeBroadcast(owner))
    }
    pushPull(a, b)
    expect(sentBy(a)).toEqual([])
  })

  test('ignores the records of dead nodes', () => {
    const [a, b, c] = newCluster('a', 'b', 'c') as [Registry, Registry, Registry]
    provideRunning(c, 'users')
    a.handleMessage(takeBroadcast(c))
    for (const each of [a, b]) each.handleMember(member('c', { state: 'dead' }))
    a.drain()
    a.recheck()
    b.handleMessage(sentBy(a)[0]!.bytes)
    expect(b.drain()).toEqual([])
  })

  test('is sent only to live shoal nodes, and is skipped if there are none', () => {
    const a = newRegistry('a')
    a.recheck()
    expect(a.drain()).toEqual([])
    a.handleMember(member('serf', { bootId: undefined }))
    a.handleMember(member('dead', { state: 'dead' }))
    a.recheck()
    expect(a.drain()).toEqual([])
    for (const name of ['b', 'c', 'd']) a.handleMember(member(name, { state: name === 'b' ? 'suspect' : 'alive' }))
    const asked = new Set<string>()
    for (let i = 0; i < 50; i++) {
      a.recheck()
      for (const { node } of sentBy(a)) asked.add(node)
    }
    expect([...asked].sort()).toEqual(['b', 'c', 'd'])
  })

  test('with a false hash causes at most four push/pulls per tick, and none if the sender is unknown', () => {
    const [a] = newCluster('a', 'b') as [Registry, Registry]
    const sendFalseHash = (node: string): void => {
      a.handleMessage(encodeMessage({ kind: 'recheck', node, hash: { a: 1, b: 2 } }))
    }
    for (let i = 0; i < 10; i++) sendFalseHash('z')
    for (let i = 0; i < 10; i++) sendFalseHash('b')
    expect(a.drain().filter((effect) => effect.type === 'sync')).toHaveLength(4)
    expect(a.inspect().drops.unwanted).toBe(16)
    a.handleTick()
    sendFalseHash('b')
    expect(a.drain()).toEqual([{ type: 'sync', node: 'b' }])
  })

  test('can trigger only a limited number of rebroadcasts per tick', () => {
    const [a] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'users')
    a.drain()
    let repeats = 0
    for (let i = 0; i < 20; i++) {
      a.handleMessage(encodeMessage({ kind: 'missed', node: 'a', bootId: BOOT_1, rev: 0 }))
      repeats += a.drain().length
    }
    expect(repeats).toBe(4)
  })
})

test('setHash ignores the order of entries, and differs for any other node, boot ID or revision', () => {
  const entry = (node: string, rev: number, bootId = BOOT_1) => ({ node, bootId, rev })
  const hash = (...entries: ReturnType<typeof entry>[]): string => JSON.stringify(setHash(entries))
  expect(hash(entry('a', 1), entry('b', 2))).toBe(hash(entry('b', 2), entry('a', 1)))
  const sets = [
    [],
    [entry('a', 1)],
    [entry('a', 2)],
    [entry('a', 1, BOOT_2)],
    [entry('a', 1), entry('b', 2)],
    [entry('a', 2), entry('b', 1)],
    [entry('a', 2 ** 32 + 1)],
  ]
  expect(new Set(sets.map((entries) => hash(...entries))).size).toBe(sets.length)
  const many = new Set<string>()
  for (let i = 0; i < 2_000; i++) many.add(hash(entry(`n${i % 100}`, Math.floor(i / 100))))
  expect(many.size).toBe(2_000)
})
