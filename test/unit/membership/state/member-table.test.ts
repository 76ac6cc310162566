import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { createEntry, type MemberEntry } from '../../../../src/membership/core/member.ts'
import { MemberTable } from '../../../../src/membership/state/member-table.ts'

function entry(name: string, state: MemberEntry['state'] = 'alive'): MemberEntry {
  const identity = {
    addr: Uint8Array.of(10, 0, 0, 1),
    port: 1,
    meta: EMPTY_BYTES,
    vsn: Uint8Array.of(1, 5, 2, 0, 0, 0),
  }
  const made = createEntry(name, identity, 0)
  made.state = state
  return made
}

function tableOf(count: number, seed = 7, limit = 10_000): MemberTable {
  const members = new MemberTable(seededRandom(seed), limit)
  for (let i = 0; i < count; i++) members.add(entry(`m${i}`))
  return members
}

function probed(members: MemberTable, count: number): string[] {
  return Array.from({ length: count }, () => members.nextToProbe('self')!.name)
}

it('each member is probed exactly once in a round, and rounds differ in order', () => {
  const members = tableOf(20)
  const orders = Array.from({ length: 5 }, () => probed(members, 20))
  for (const order of orders) expect(new Set(order).size).toBe(20)
  expect(new Set(orders.map(String)).size).toBeGreaterThan(1)
})

it('the only live member is chosen for every probe, wherever it is among dead members', () => {
  for (let seed = 0; seed < 50; seed++) {
    const members = new MemberTable(seededRandom(seed), 100)
    members.add(entry('self'))
    members.add(entry('live'))
    for (let i = 0; i < 10; i++) members.add(entry(`dead${i}`, 'dead'))
    for (let i = 0; i < 20; i++) expect(members.nextToProbe('self')?.name, `seed ${seed}`).toBe('live')
  }
})

it('deleting a member during a round does not skip any other member', () => {
  for (let seed = 0; seed < 50; seed++) {
    const members = tableOf(10, seed)
    const at = randomInt(seededRandom(seed), 10)
    const first = probed(members, at)
    members.delete('m3')
    const turns = [...first, ...probed(members, 10 - at - (first.includes('m3') ? 0 : 1))]
    const survivors = turns.filter((name) => name !== 'm3')
    expect(new Set(survivors).size, `seed ${seed}`).toBe(9)
    expect(survivors, `seed ${seed}`).toHaveLength(9)
    expect(members.get('m3')).toBeUndefined()
  }
})

it('a full table rejects new members', () => {
  const members = tableOf(3, 1, 3)
  expect(members.add(entry('more'))).toBe(false)
  expect(members.size).toBe(3)
  members.delete('m0')
  expect(members.add(entry('more'))).toBe(true)
})

it('pick returns distinct members that pass the filter, up to the requested number', () => {
  const members = tableOf(10)
  for (let i = 0; i < 200; i++) {
    const names = members.pick(3, ({ name }) => name !== 'm0').map(({ name }) => name)
    expect(new Set(names).size).toBe(3)
    expect(names).not.toContain('m0')
  }
  expect(members.pick(3, ({ name }) => name < 'm2')).toHaveLength(2)
  expect(members.pick(0, () => true)).toEqual([])
  expect(members.pick(3, () => false)).toEqual([])
})

it('pick returns the requested number of live members when most members of a large table have left', () => {
  const members = tableOf(7)
  for (let i = 0; i < 72; i++) members.add(entry(`left${i}`, 'left'))
  for (let i = 0; i < 200; i++) expect(new Set(members.pick(3, ({ state }) => state === 'alive')).size).toBe(3)
})

it('members of equal rank are evicted in turn, and a member of infinite rank is never evicted', () => {
  const members = tableOf(4, 1, 4)
  const rankOf = ({ name }: MemberEntry): number => (name === 'm0' ? Number.POSITIVE_INFINITY : 1)
  const replaced = ['a', 'b', 'c'].map((name) => members.replaceLowest(entry(name), rankOf)?.name)
  expect(new Set(replaced)).toEqual(new Set(['m1', 'm2', 'm3']))
  expect(new Set(probed(members, 4))).toEqual(new Set(['m0', 'a', 'b', 'c']))
  expect(members.replaceLowest(entry('d'), () => Number.POSITIVE_INFINITY)).toBeUndefined()
  expect(members.size).toBe(4)
})

it('the member with the lowest rank is evicted, wherever it is in the table', () => {
  for (let seed = 0; seed < 20; seed++) {
    const members = tableOf(10, seed, 10)
    const rankOf = ({ name }: MemberEntry): number => (name === 'm7' ? 0 : 1)
    expect(members.replaceLowest(entry('new'), rankOf)?.name, `seed ${seed}`).toBe('m7')
  }
})

it('an eviction scans only part of a large table, and successive scans cover every member', () => {
  const members = tableOf(5_000, 1, 5_000)
  const ranked = new Set<string>()
  for (let i = 0; i < 5; i++) {
    let scanned = 0
    members.replaceLowest(entry('new'), ({ name }) => {
      ranked.add(name)
      scanned++
      return Number.POSITIVE_INFINITY
    })
    expect(scanned).toBeLessThanOrEqual(1_024)
  }
  expect(ranked.size).toBe(5_000)
})
