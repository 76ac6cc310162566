/** Metadata that does not fit in a packet is announced by its hash, and each node fetches it once over TCP. */
import { describe, expect, test } from 'vitest'
import { decodeMeta, encodeMessage, encodeMeta } from '../../../../src/registry/records/codec.ts'
import { MetaFetcher, metaHash } from '../../../../src/registry/records/meta-fetcher.ts'
import { MetaStore } from '../../../../src/registry/records/meta-store.ts'
import type { ServiceMeta } from '../../../../src/registry/records/record.ts'
import type { Registry } from '../../../../src/registry/registry.ts'
import {
  BOOT_1,
  BOOT_2,
  member,
  newCluster,
  newRegistry,
  provideRunning,
  settle,
  sha256,
  takeBroadcast,
  takeEvents,
} from '../../../support/registry/registry-cluster.ts'
import { itInFullSuite } from '../../../support/suite-size.ts'

const large = (mark: string, bytes = 5_000): ServiceMeta => ({ mark, text: 'x'.repeat(bytes) })

function metaState(registry: Registry, service = 'big', node = 'a') {
  const instance = registry.instancesOf(node).find((each) => each.service === service)
  return instance === undefined ? undefined : [instance.meta['mark'], instance.metaPending]
}

function provideLarge(owner: Registry, meta: ServiceMeta, service = 'big'): void {
  owner.provide({ service, status: 'running', meta }, 1_000)
}

function bodyOf(meta: ServiceMeta): Uint8Array {
  return encodeMessage({ kind: 'bodies', bodies: [encodeMeta(meta)] })
}

describe('large metadata', () => {
  test('does not delay its instance, which is listed with metaPending until the metadata arrives', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one', 1_000_000))
    b.handleMessage(takeBroadcast(a))
    const [early] = b.getInstances('big')
    expect(early).toMatchObject({ meta: {}, metaPending: true })
    expect(settle([a, b])).toEqual(['b > a fetch', 'a > b bodies'])
    const [late] = b.getInstances('big')
    expect(late).toMatchObject({ meta: { mark: 'one' }, metaPending: false, hash: early?.hash })
    expect(Object.isFrozen(late?.meta)).toBe(true)
    expect(a.getInstances('big')[0]).toMatchObject({ meta: { mark: 'one' }, metaPending: false, hash: early?.hash })
  })

  test('arrives with more than 65,536 keys', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, Object.fromEntries(Array.from({ length: 70_000 }, (_, at) => [`p${at}`, true])))
    b.handleMessage(takeBroadcast(a))
    settle([a, b])
    expect(Object.keys(b.getInstances('big')[0]!.meta).length).toBe(70_000)
  })

  test.each<[string, (text: string) => ServiceMeta]>([
    ['value', (text) => ({ templates: [text] })],
    ['key', (text) => ({ [text]: true })],
  ])('keeps the byte order mark of a %s of 200 bytes, and is refused with a longer one', (_, metaWith) => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    const longest = `\ufeff${'ö'.repeat(98)};`
    const meta = { ...large('one'), ...metaWith(longest) }
    provideLarge(a, meta)
    b.handleMessage(takeBroadcast(a))
    settle([a, b])
    expect(b.getInstances('big')[0]?.meta).toEqual(meta)
    expect(() => provideLarge(a, metaWith(`${longest};`), 'other')).toThrow('of other begins with a byte order mark')
  })

  test('causes an update event when it arrives', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one'))
    b.handleMessage(takeBroadcast(a))
    expect(takeEvents(b)).toEqual(['up a/big'])
    b.handleTick()
    b.handleMessage(bodyOf(large('one')))
    expect(takeEvents(b)).toEqual(['update a/big'])
  })

  test('stays until a newer version arrives, and is never replaced by an older version', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one'))
    b.handleMessage(takeBroadcast(a))
    settle([a, b])
    expect(metaState(b)).toEqual(['one', false])
    a.setMeta('big', large('two'), 2_000)
    b.handleMessage(takeBroadcast(a))
    expect(metaState(b)).toEqual(['one', true])
    b.handleMessage(bodyOf(large('one')))
    expect(metaState(b)).toEqual(['one', true])
    a.setMeta('big', large('three'), 3_000)
    b.handleMessage(takeBroadcast(a))
    b.handleMessage(bodyOf(large('two'))) // This was requested, but is outdated by now.
    expect(metaState(b)).toEqual(['two', true])
    settle([a, b])
    expect(metaState(b)).toEqual(['three', false])
    b.handleMessage(bodyOf(large('two')))
    expect(metaState(b)).toEqual(['three', false])
  })

  test('ignores a requested version that arrives after a newer one, or after its service was removed', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, {})
    for (const mark of ['one', 'two', 'three']) {
      a.setMeta('big', large(mark), 2_000)
      b.handleMessage(takeBroadcast(a))
    }
    for (const mark of ['two', 'one']) b.handleMessage(bodyOf(large(mark)))
    expect(metaState(b)).toEqual(['two', true])
    a.withdraw('big', 3_000)
    b.handleMessage(takeBroadcast(a))
    provideLarge(a, large('four'))
    b.handleMessage(takeBroadcast(a))
    b.handleMessage(bodyOf(large('three')))
    expect(metaState(b)).toEqual([undefined, true])
  })

  test('is updated even if the store has no room for both versions', () => {
    const [a] = newCluster('a', 'b') as [Registry, Registry]
    const b = newRegistry('b', { metaBytesMax: 8_000 })
    b.handleMember(member('a'))
    provideLarge(a, {})
    for (const mark of ['one', 'two']) {
      a.setMeta('big', large(mark), 2_000)
      b.handleMessage(takeBroadcast(a))
      settle([a, b])
      expect(metaState(b)).toEqual([mark, false])
    }
  })

  test('is served for three ticks after it was replaced, and is then released', () => {
    const [a] = newCluster('a', 'b') as [Registry, Registry]
    const meta = large('one', 500_000)
    provideLarge(a, meta)
    a.setMeta('big', {}, 2_000)
    const served = [1, 2, 3].map(() => {
      a.handleTick()
      a.handleMessage(encodeMessage({ kind: 'fetch', node: 'b', hashes: [metaHash(sha256, encodeMeta(meta))] }))
      return a.drain().some(({ type }) => type === 'send')
    })
    expect(served).toEqual([true, true, false])
    expect([a.inspect().metas.held, a.isFetching]).toEqual([0, false])
  })

  test('is fetched once, and is reused across status changes, other instances and restarts', () => {
    const [a, b, c] = newCluster('a', 'b', 'c') as [Registry, Registry, Registry]
    const cluster = [a, b, c]
    provideLarge(a, large('one'))
    for (const each of [b, c]) each.handleMessage(rebuildBroadcast(a))
    settle(cluster)
    a.setStatus('big', { status: 'paused', at: 2_000 })
    a.setStatus('big', { status: 'running', at: 2_001 })
    provideLarge(a, large('one'), 'twin')
    b.handleMessage(takeBroadcast(a))
    provideLarge(c, large('one'))
    b.handleMessage(takeBroadcast(c))
    const restarted = newRegistry('a', { bootId: BOOT_2 })
    provideLarge(restarted, large('one'))
    b.handleMember(member('a', { bootId: BOOT_2 }))
    b.handleMessage(takeBroadcast(restarted))
    expect(settle([b])).toEqual([])
    expect(metaState(b)).toEqual(['one', false])
    expect(metaState(b, 'big', 'c')).toEqual(['one', false])
  })

  test('is requested again with exponential backoff if the request is lost', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one'))
    b.handleMessage(takeBroadcast(a))
    const askedAt: number[] = []
    for (let tick = 0; tick < 70; tick++) {
      if (settle([a, b], { lost: (line) => line.endsWith('fetch') }).length > 0) askedAt.push(tick)
      for (const each of [a, b]) each.handleTick()
    }
    expect(askedAt).toEqual([0, 2, 6, 14, 30, 62])
    for (let tick = 0; tick < 32; tick++) b.handleTick()
    settle([a, b])
    expect(metaState(b)).toEqual(['one', false])
  })

  test('that is replaced before it arrives is removed from the fetch queue', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('first'))
    for (let i = 0; i < 50; i++) {
      a.setMeta('big', large(`${i}`), 2_000 + i)
      b.handleMessage(takeBroadcast(a))
      b.drain()
    }
    for (let tick = 0; tick < 8; tick++) {
      b.handleTick()
      settle([a, b], { lost: () => true })
    }
    expect(b.inspect().metas.pending).toBe(1)
    for (let tick = 0; tick < 32; tick++) b.handleTick()
    settle([a, b])
    expect([b.inspect().metas.pending, metaState(b)]).toEqual([0, ['49', false]])
  })

  test('is limited to 1 MiB per service and 16 MiB per node, and a rejected change has no effect', () => {
    const a = newRegistry('a')
    const full = large('one', 1_048_576 - 50)
    for (let i = 0; i < 16; i++) provideLarge(a, { ...full, i }, `s${i}`)
    expect(() => provideLarge(a, large('more'), 'more')).toThrow(expect.objectContaining({ code: 'TOO_LARGE' }))
    expect(() => a.setMeta('s0', large('x', 1_048_576), 2)).toThrow(
      /more than 1048576; return large data from a method/,
    )
    expect(a.inspect()).toMatchObject({ rev: 16, metas: { weight: expect.any(Number) } })
    a.setMeta('s0', {}, 3)
    provideLarge(a, large('more'), 'more')
  })
})

describe('a hostile peer', () => {
  function withheld(): Registry {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one'))
    b.handleMessage(takeBroadcast(a))
    b.drain()
    return b
  }

  test('cannot inject metadata that was not announced, even with the announced length', () => {
    const b = withheld()
    for (const mark of ['two', 'three']) b.handleMessage(bodyOf(large(mark)))
    b.handleMessage(bodyOf(large('longer', 6_000)))
    expect(b.inspect()).toMatchObject({ metas: { held: 0, weight: 0, pending: 1 }, drops: { unwanted: 3 } })
    expect(metaState(b)).toEqual([undefined, true])
  })

  test('that announces invalid metadata is asked once, and its instance stays pending', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    const junk = new Uint8Array(700).fill(0xc1)
    const head = { node: 'a', bootId: BOOT_1, service: 'big', version: '', status: 'running', statusAt: 1 } as const
    const metaRef = { hash: metaHash(sha256, junk), bytes: junk.length }
    const record = { ...head, reason: undefined, methods: [], meta: {}, metaRef, rev: 1, weight: 0 }
    b.handleMessage(
      encodeMessage({ kind: 'change', node: 'a', bootId: BOOT_1, base: 0, rev: 1, records: [record], removed: [] }),
    )
    expect(settle([a, b])).toEqual(['b > a fetch'])
    b.handleMessage(encodeMessage({ kind: 'bodies', bodies: [junk] }))
    expect(b.inspect().drops.malformed).toBe(1)
    for (let tick = 0; tick < 100; tick++) {
      b.handleTick()
      expect(settle([a, b])).toEqual([])
    }
    expect([metaState(b), b.inspect().metas.pending]).toEqual([[undefined, true], 1])
    b.handleMember(member('a', { state: 'dead' }))
    b.handleTick()
    expect(b.inspect().metas.pending).toBe(0)
  })

  test("cannot exceed the store's size limit: metadata in use is kept, and the rest waits for room", () => {
    const b = newRegistry('b', { metaBytesMax: 12_000 })
    const owners = ['a', 'c', 'd'].map((name) => newRegistry(name))
    for (const each of owners) {
      const { node } = each.inspect()
      b.handleMember(member(node))
      each.handleMember(member('b'))
      provideLarge(each, large(node))
      b.handleMessage(takeBroadcast(each))
    }
    settle([...owners, b])
    expect(['a', 'c', 'd'].map((node) => metaState(b, 'big', node)?.[1])).toEqual([false, false, true])
    expect(b.inspect().metas.weight).toBeLessThanOrEqual(12_000)
    owners[0]?.withdraw('big', 2_000)
    b.handleMessage(takeBroadcast(owners[0] as Registry))
    b.handleTick()
    settle([...owners, b])
    expect([metaState(b, 'big', 'c'), metaState(b, 'big', 'd')]).toEqual([
      ['c', false],
      ['d', false],
    ])
    expect(b.inspect().metas).toMatchObject({ held: 2, pending: 0 })
  })

  test('gets each body once per tick, and gets nothing under the name of an unknown node', () => {
    const [a] = newCluster('a', 'b') as [Registry, Registry]
    provideLarge(a, large('one'))
    a.drain()
    const hashes = [metaHash(sha256, encodeMeta(large('one')))]
    const ask = (node: string): number => {
      a.handleMessage(encodeMessage({ kind: 'fetch', node, hashes }))
      return a.drain().filter((effect) => effect.type === 'send').length
    }
    expect([ask('b'), ask('b'), ask('z'), ask('a')]).toEqual([1, 0, 0, 0])
    a.handleTick()
    expect(ask('b')).toBe(1)
    expect(a.inspect().drops.unwanted).toBe(3)
  })

  itInFullSuite('cannot cause more than 8 MiB of requests in flight', () => {
    const b = newRegistry('b')
    const a = newRegistry('a')
    b.handleMember(member('a'))
    for (let i = 0; i < 16; i++) provideLarge(a, large(`${i}`, 1_000_000), `s${i}`)
    b.mergeState(a.localState(new Uint8Array(0)))
    const asked = b.drain().filter((effect) => effect.type === 'send')
    expect(asked).toHaveLength(2) // One `missed` message and one `fetch` message.
    for (let i = 0; i < 16; i++) b.handleMessage(bodyOf(large(`${i}`, 1_000_000)))
    expect(b.inspect().metas.held).toBe(16)
  })
})

describe('the hash of an instance', () => {
  function hashOf(change: (a: Registry) => void, node = 'a'): string | undefined {
    const a = newRegistry(node)
    provideRunning(a, 'users', 1)
    change(a)
    return a.instancesOf(node)[0]?.hash
  }
  const none = hashOf(() => {})

  test('changes with the status, reason and metadata, and returns to its old value when they do', () => {
    const changes: ((a: Registry) => void)[] = [
      (a) => a.setStatus('users', { status: 'paused', at: 2 }),
      (a) => a.setStatus('users', { status: 'paused', reason: 'why', at: 2 }),
      (a) => a.setMeta('users', { a: 1 }, 2),
      (a) => a.setMeta('users', { a: '1' }, 2),
      (a) => a.setMeta('users', { a: [1] }, 2),
      (a) => a.setMeta('users', large('one'), 2),
      (a) => a.setMeta('users', large('two'), 2),
    ]
    expect(new Set([none, ...changes.map((change) => hashOf(change))]).size).toBe(changes.length + 1)
    const back = (a: Registry): void => {
      for (const change of changes) change(a)
      a.setMeta('users', {}, 3)
      a.setStatus('users', { status: 'running', at: 9 })
    }
    expect(hashOf(back)).toBe(none)
  })

  test('does not depend on the node or on the order of metadata keys', () => {
    expect(hashOf(() => {}, 'other')).toBe(none)
    for (const text of ['x', 'x'.repeat(2_000)]) {
      const one = hashOf((a) => a.setMeta('users', { text, b: { c: 1, d: 2 } }, 2))
      const two = hashOf((a) => a.setMeta('users', { b: { d: 2, c: 1 }, text }, 2))
      expect(one).toBe(two)
    }
  })
})

/** Builds the owner's first broadcast again, so that it can be given to several receivers. */
function rebuildBroadcast(registry: Registry): Uint8Array {
  const { node, bootId } = registry.inspect()
  const twin = newRegistry(node, { bootId })
  provideLarge(twin, large('one'))
  return takeBroadcast(twin)
}

describe('a metadata fetcher at its limits', () => {
  const body = encodeMeta({ mark: 'wanted' })
  const ref = { hash: metaHash(sha256, body), bytes: body.length }

  function setup(otherHashes: number) {
    const inUse = new Set<string>()
    const announcers = ['a']
    const store = new MetaStore({ weightMax: 10_000, inUse: () => inUse, dropPrevious: () => {} })
    const fetcher: MetaFetcher = new MetaFetcher({
      node: 'b',
      store,
      sha256,
      random: () => 0,
      send: () => {},
      announcers: () => announcers,
      forget: () => {},
      enqueueAllMissing: () => fetcher.enqueue(ref),
    })
    for (let n = 0; n < otherHashes; n++) fetcher.enqueue({ hash: String(n).padStart(ref.hash.length, '0'), bytes: 1 })
    return { fetcher, store, inUse, announcers }
  }

  test('queues a hash that overflowed once the queue has room', () => {
    const { fetcher, announcers } = setup(4_096)
    fetcher.enqueue(ref)
    expect(fetcher.handleBody(body)).toBe('unwanted')
    announcers.length = 0
    fetcher.sendDueRequests()
    expect(fetcher.isFetching).toBe(true)
    fetcher.handleTick()
    expect(fetcher.handleBody(body)).toEqual({ hash: ref.hash })
    expect(fetcher.isFetching).toBe(false)
  })

  test('evicts a hash after three unanswered requests to make room for a new hash', () => {
    const { fetcher } = setup(4_096)
    for (let tick = 0; tick < 7; tick++) {
      fetcher.sendDueRequests()
      fetcher.handleTick()
    }
    fetcher.enqueue(ref)
    expect(fetcher.handleBody(body)).toEqual({ hash: ref.hash })
  })

  test('drops metadata while the store is full, and accepts the metadata once there is room', () => {
    const { fetcher, store, inUse } = setup(0)
    inUse.add('other')
    store.put('other', {}, 10_000)
    fetcher.enqueue(ref)
    expect([fetcher.handleBody(body), store.weight]).toEqual(['no-room', 10_000])
    inUse.clear()
    expect(fetcher.handleBody(body)).toEqual({ hash: ref.hash })
  })
})

test('fetched metadata with the key __proto__ is rejected without throwing', () => {
  expect(decodeMeta(encodeMeta(JSON.parse('{"__proto__":1}')))).toBeUndefined()
})
