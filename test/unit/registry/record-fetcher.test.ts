/** Tests how a registry fetches the changes to one node's records that gossip could not carry. */
import { describe, expect, test } from 'vitest'
import { EMPTY_BYTES } from '../../../src/base/bytes.ts'
import { decodeMessage, encodeMessage } from '../../../src/registry/records/codec.ts'
import type { Registry } from '../../../src/registry/registry.ts'
import {
  BOOT_1,
  exchange,
  member,
  methodsOf,
  newCluster,
  provideRunning,
  pushPull,
  recordSetsOf,
  takeBroadcast,
  takeEvents,
} from '../../support/registry/registry-cluster.ts'

function provideLarge(registry: Registry, service: string): void {
  registry.provide({ service, status: 'running', methods: methodsOf(2_000) }, 1_000)
}

/** Returns a cluster in which `a` has a large service at revision 1, and the message that announces it. */
function announced(): { a: Registry; b: Registry; c: Registry; announcement: Uint8Array } {
  const [a, b, c] = newCluster('a', 'b', 'c', 'd') as [Registry, Registry, Registry]
  provideLarge(a, 'big')
  return { a, b, c, announcement: takeBroadcast(a) }
}

function heldBy(holder: string | undefined): Uint8Array {
  return encodeMessage({ kind: 'announce', node: 'a', bootId: BOOT_1, rev: 1, holder })
}

describe('a node that lacks a revision', () => {
  test('relays the announcement only after the fetch, and then serves the records itself', () => {
    const { a, b, c, announcement } = announced()
    expect(b.handleMessage(announcement).fresh).toBe(false)
    expect(b.drain()).toEqual([{ type: 'sync', node: 'a' }])
    exchange(b, a)
    const effects = b.drain()
    expect(effects).toContainEqual({
      type: 'broadcast',
      broadcast: { key: 'registry/a', bytes: heldBy('b'), isRelayed: true },
    })

    c.handleMessage(heldBy('b'))
    expect(takeEvents(c)).toEqual(['sync b'])
    exchange(c, b)
    expect(takeEvents(c)).toEqual(['up a/big'])
  })

  test('relays the announcement if a push/pull brings the records first', () => {
    const { a, b, announcement } = announced()
    b.handleMessage(announcement)
    pushPull(b, a)
    expect(takeBroadcast(b)).toEqual(heldBy('b'))
  })

  test('receives only the changed records and the removals, even from a holder that is not the owner', () => {
    const { a, b, c } = announced()
    provideRunning(a, 'removed')
    pushPull(c, a)
    a.withdraw('removed', 1_000)
    provideLarge(a, 'added')
    b.handleMessage(takeBroadcast(a))
    exchange(b, a)

    c.handleMessage(takeBroadcast(b))
    const reply = b.partial.reply(c.partial.request('b') ?? EMPTY_BYTES) ?? EMPTY_BYTES
    expect(decodeMessage(reply)).toMatchObject({ records: [{ service: 'added' }], removed: [{ service: 'removed' }] })
    c.partial.merge('b', reply)
    expect(recordSetsOf(c)).toEqual(recordSetsOf(a))
  })

  test('discards a reply if gossip has changed the records since the request', () => {
    const [a, b] = newCluster('a', 'b') as [Registry, Registry]
    provideRunning(a, 'brief')
    const late = takeBroadcast(a)
    a.withdraw('brief', 1_000)
    provideLarge(a, 'big')
    b.handleMessage(takeBroadcast(a))
    const reply = a.partial.reply(b.partial.request('a') ?? EMPTY_BYTES) ?? EMPTY_BYTES
    b.handleMessage(late)
    b.partial.merge('a', reply)
    b.handleTick()
    exchange(b, a)
    expect(recordSetsOf(b)).toEqual(recordSetsOf(a))
  })

  test('asks the same holder again at once if it announces a later revision during the fetch', () => {
    const { a, b, announcement } = announced()
    b.handleMessage(announcement)
    const reply = a.partial.reply(b.partial.request('a') ?? EMPTY_BYTES) ?? EMPTY_BYTES
    provideLarge(a, 'later')
    b.handleMessage(takeBroadcast(a))
    b.drain()
    b.partial.merge('a', reply)
    expect(takeEvents(b)).toContain('sync a')
    exchange(b, a)
    expect(takeEvents(b)).toEqual(['up a/later'])
  })

  test('asks one holder at a time, the next one after a failure or a tick, and the owner last', () => {
    const { b } = announced()
    b.handleMember(member('e'))
    for (const holder of ['c', 'unknown', 'd', 'e', 'c']) b.handleMessage(heldBy(holder))
    expect(takeEvents(b)).toEqual(['sync c'])
    b.partial.request('c')
    b.partial.merge('c', EMPTY_BYTES)
    expect(takeEvents(b)).toEqual(['sync d'])
    b.partial.request('d')
    b.handleTick()
    expect(takeEvents(b)).toEqual(['sync e'])
    b.handleTick()
    expect(takeEvents(b)).toEqual(['sync a'])
  })

  test('waits for a tick or another holder after its last holder has failed', () => {
    const { b, announcement } = announced()
    b.handleMessage(announcement)
    b.drain()
    b.partial.request('a')
    b.partial.merge('a', EMPTY_BYTES)
    expect(takeEvents(b)).toEqual([])
    b.handleMessage(heldBy('c'))
    expect(takeEvents(b)).toEqual(['sync c'])
  })

  test('stops asking when the owner is dead', () => {
    const { b } = announced()
    b.handleMessage(heldBy('c'))
    b.drain()
    b.handleMember(member('a', { state: 'dead' }))
    b.handleTick()
    expect(takeEvents(b)).toEqual([])
  })

  test('still asks a holder after thousands of other owners have died during their fetches', () => {
    const { b } = announced()
    for (let i = 0; i < 5_000; i++) {
      const node = `crashed-${i}`
      b.handleMember(member(node))
      b.handleMessage(encodeMessage({ kind: 'announce', node, bootId: BOOT_1, rev: 1, holder: node }))
      b.handleMember(member(node, { state: 'dead' }))
    }
    b.handleTick()
    b.drain()
    b.handleMessage(heldBy('c'))
    expect(takeEvents(b)).toEqual(['sync c'])
  })

  test('neither forwards a repeated announcement without a holder nor starts another push/pull', () => {
    const { b } = announced()
    b.handleMessage(heldBy(undefined))
    b.drain()
    expect(b.handleMessage(heldBy(undefined)).fresh).toBe(false)
    expect(takeEvents(b)).toEqual([])
  })

  test('forwards an announcement of an older version, and starts a full push/pull with the owner', () => {
    const { b } = announced()
    expect(b.handleMessage(heldBy(undefined)).fresh).toBe(true)
    expect(takeEvents(b)).toEqual(['sync a'])
    expect(b.partial.request('a')).toBeUndefined()
  })
})

test('a holder sends an empty reply to a malformed request, and to one for a boot or revision that it lacks', () => {
  const { a } = announced()
  const want = { kind: 'want', node: 'a', bootId: BOOT_1, rev: 0, services: [] } as const
  const requests = [{ rev: 1 }, { node: 'b' }, { bootId: 'f'.repeat(20) }, { services: [''] }]
  for (const fields of requests) expect(a.partial.reply(encodeMessage({ ...want, ...fields }))).toEqual(EMPTY_BYTES)
  expect(a.inspect().drops.malformed).toBe(1)
})
