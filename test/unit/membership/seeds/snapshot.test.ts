/** Which members a snapshot contains, how it is encoded, and which contents the parser accepts. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { formatHostPort } from '../../../../src/base/address.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { Member, MemberState } from '../../../../src/membership/core/member.ts'
import { SnapshotMembers } from '../../../../src/membership/seeds/seed-joiner.ts'
import {
  encodeSnapshot,
  membersToKeep,
  parseSnapshot,
  SNAPSHOT_BYTES_MAX,
  SNAPSHOT_MEMBERS_MAX,
} from '../../../../src/membership/seeds/snapshot.ts'

function member(name: string, address: string, state: MemberState = 'alive'): Member {
  const rest = {
    incarnation: 1,
    meta: new Uint8Array(),
    tags: {},
    rpcAddress: undefined,
    rtt: undefined,
    udpReachable: undefined,
    since: 0,
  }
  return { name, address, state, ...rest }
}

function addressesIn(text: string, cluster = 'shop'): readonly string[] {
  const parsed = parseSnapshot(text, cluster)
  if (!parsed.ok) throw new Error(parsed.reason)
  return parsed.addresses.map(formatHostPort)
}

it('a snapshot contains the other alive and suspect members, but no dead or departed ones', () => {
  const members = [
    member('me', '10.0.0.1:7946'),
    member('c', '[fd00::3]:7946'),
    member('b', '10.0.0.2:7946', 'suspect'),
    member('d', '10.0.0.4:7946', 'dead'),
    member('e', '10.0.0.5:7946', 'left'),
  ]
  const kept = membersToKeep(members, 'me')
  expect(kept).toEqual([
    { name: 'b', address: '10.0.0.2:7946' },
    { name: 'c', address: '[fd00::3]:7946' },
  ])
  expect(addressesIn(encodeSnapshot('shop', kept))).toEqual(['10.0.0.2:7946', '[fd00::3]:7946'])
})

it('the same members produce the same text in any order', () => {
  const members = ['a', 'b', 'c', 'd'].map((name, i) => member(name, `10.0.0.${i + 1}:7946`))
  const one = encodeSnapshot('shop', membersToKeep(members, 'me'))
  expect(encodeSnapshot('shop', membersToKeep([...members].reverse(), 'me'))).toBe(one)
})

it('a snapshot is limited to 1,024 members and 256 KiB', () => {
  const many = Array.from({ length: 5_000 }, (_, i) => member(`n${i}`, `10.1.${i >> 8}.${i & 255}:7946`))
  expect(membersToKeep(many, 'me')).toHaveLength(SNAPSHOT_MEMBERS_MAX)
  const long = many.map(({ address }, i) => member(`${i}`.padStart(255, '\u0001'), address))
  const text = encodeSnapshot('x'.repeat(255), membersToKeep(long, 'me'))
  expect(Buffer.byteLength(text)).toBeLessThanOrEqual(SNAPSHOT_BYTES_MAX)
  expect(addressesIn(text, 'x'.repeat(255)).length).toBeGreaterThan(100)
})

it('a truncated snapshot, and one of another cluster or version, is rejected', () => {
  const text = encodeSnapshot('shop', [{ name: 'b', address: '10.0.0.2:7946' }])
  for (let length = 0; length < text.trimEnd().length; length++) {
    expect(parseSnapshot(text.slice(0, length), 'shop').ok).toBe(false)
  }
  expect(parseSnapshot(text, 'office')).toEqual({ ok: false, reason: 'it belongs to cluster "shop"' })
  expect(parseSnapshot(text.replace(': 1', ': 2'), 'shop')).toEqual({ ok: false, reason: 'its version is not 1' })
})

it('the parser skips everything except IP addresses with a port, so that a file cannot cause a DNS lookup', () => {
  const good = '"10.0.0.2:7946"'
  const bad = [
    '"evil.example:80"',
    '"[fe80::1%eth0]:7946"',
    '"10.0.0.3"',
    '"10.0.0.3:0"',
    '"10.0.0.3:70000"',
    '7',
    'null',
  ]
  const members = [...bad, good].map((address) => `["x", ${address}]`)
  const text = `{"shoalSnapshot":1,"cluster":"shop","members":[7,null,"10.0.0.9:1",{"1":"10.0.0.9:1"},[],${members.join(',')}]}`
  expect(addressesIn(text)).toEqual(['10.0.0.2:7946'])
})

it('the parser returns at most 1,024 addresses and never throws', async () => {
  const members = Array.from({ length: 9_000 }, (_, i) => `["",  "10.2.${i >> 8}.${i & 255}:1"]`).join(',')
  expect(addressesIn(`{"shoalSnapshot":1,"cluster":"shop","members":[${members}]}`).length).toBe(SNAPSHOT_MEMBERS_MAX)
  expect(parseSnapshot('['.repeat(200_000), 'shop').ok).toBe(false)
  expect(parseSnapshot(`{"members":${'['.repeat(100_000)}`, 'shop').ok).toBe(false)
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.json()), (text) => {
      expect(parseSnapshot(text, 'shop').ok).toBe(false)
    }),
  )
})

it('addresses round-trip with any cluster and member names', async () => {
  const name = fc.string({ minLength: 1, maxLength: 60, unit: 'binary' })
  const address = fc.tuple(fc.ipV4(), fc.integer({ min: 1, max: 65_535 })).map(([host, port]) => `${host}:${port}`)
  await fc.assert(
    fc.property(name, fc.uniqueArray(address, { maxLength: 20 }), name, (cluster, addresses, each) => {
      const text = encodeSnapshot(
        cluster,
        addresses.map((one) => ({ name: each, address: one })),
      )
      expect(addressesIn(text, cluster)).toEqual(addresses)
    }),
  )
})

const HOSTS = ['10.0.0.1', '10.0.0.2', '10.0.0.3'].map((host) => ({ host, port: 1 }))

it('every snapshot member is tried before any is tried again', () => {
  const former = new SnapshotMembers(HOSTS, seededRandom(1))
  const first = [...former.take(2), ...former.take(1)].map(({ host }) => host).sort()
  expect(first).toEqual(['10.0.0.1', '10.0.0.2', '10.0.0.3'])
  expect(former.take(9)).toHaveLength(3)
  expect(former.done).toBe(false)
})

it('snapshot members are retried until one answers, or until a seed has answered and each was tried once', () => {
  const answered = new SnapshotMembers(HOSTS, seededRandom(1))
  answered.handleAnswer()
  expect(answered.done).toBe(true)
  const former = new SnapshotMembers(HOSTS, seededRandom(1))
  former.take(2)
  former.handleSeedAnswer()
  expect(former.done).toBe(false)
  former.take(1)
  former.handleSeedAnswer()
  expect(former.done).toBe(true)
  expect(new SnapshotMembers([], seededRandom(1)).done).toBe(true)
})
