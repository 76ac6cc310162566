import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import type { Instance } from '../../../../src/registry/records/record.ts'
import {
  firstByPolicy,
  hashOfKey,
  orderByPolicy,
  RoundRobinCounters,
  rendezvousWeight,
  type SelectionContext,
  type SelectionWish,
  shortlist,
} from '../../../../src/registry/view/selection.ts'

function instance(node: string, changes: Partial<Instance> = {}): Instance {
  return {
    node,
    service: 'users',
    version: '1.2.0',
    status: 'running',
    statusAt: 0,
    reason: undefined,
    methods: ['get'],
    meta: {},
    metaPending: false,
    weight: 1,
    hash: '',
    address: `${node}:1`,
    local: false,
    ...changes,
  }
}

const eight = Array.from({ length: 8 }, (_, i) => instance(`n${i}`, { local: i === 3 }))

function select(
  instances: readonly Instance[],
  criteria: SelectionWish = {},
  changes: Partial<SelectionContext> = {},
): string[] {
  const context: SelectionContext = {
    random: seededRandom(5),
    suspects: new Set(),
    turn: () => 0,
    pending: () => 0,
    rttMs: () => undefined,
    ...changes,
  }
  return orderByPolicy(shortlist(instances, criteria, context.suspects), criteria, context).map(({ node }) => node)
}

describe('the fast path for the first instance', () => {
  const random = seededRandom(5)
  const first = (instances: readonly Instance[], criteria: SelectionWish = {}, suspects: readonly string[] = []) =>
    firstByPolicy(shortlist(instances, criteria, new Set(suspects)), criteria, random)?.node

  it('returns the local instance, or otherwise a uniformly random instance that is not suspected', () => {
    expect(first(eight)).toBe('n3')
    const counts = new Map<string | undefined, number>()
    for (let i = 0; i < 5_000; i++) {
      const node = first(eight, { localFirst: false }, ['n0', 'n6', 'n7'])
      counts.set(node, (counts.get(node) ?? 0) + 1)
    }
    expect([...counts.keys()].sort()).toEqual(['n1', 'n2', 'n3', 'n4', 'n5'])
    for (const count of counts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(150)
  })

  it('returns undefined if the policy needs a ranking or no healthy remote instance exists', () => {
    expect(first([instance('a')])).toBe('a')
    for (const policy of ['round-robin', 'least-pending', 'nearest'] as const)
      expect(first(eight, { policy })).toBe(undefined)
    expect([
      first([]),
      first([instance('n3', { local: true })]),
      first([instance('a'), instance('b')], {}, ['a', 'b']),
    ]).toEqual([undefined, undefined, undefined])
  })
})

describe('the order of instances', () => {
  it('has the local instance first, suspected instances last, and the others in random order', () => {
    const random = seededRandom(5)
    const seconds = new Set<string>()
    for (let i = 0; i < 200; i++) {
      const order = select(eight, {}, { random, suspects: new Set(['n0', 'n6']) })
      expect(order[0]).toBe('n3')
      expect(order.slice(-2).sort()).toEqual(['n0', 'n6'])
      expect([...order].sort()).toEqual(eight.map(({ node }) => node))
      seconds.add(order[1] as string)
    }
    expect(seconds.size).toBe(5)
  })

  it('keeps the local instance first even if its node is suspected', () => {
    expect(select(eight, {}, { suspects: new Set(['n3']) })[0]).toBe('n3')
  })

  it('treats the local instance like any other if localFirst is false', () => {
    const random = seededRandom(1)
    const firsts = new Set(Array.from({ length: 200 }, () => select(eight, { localFirst: false }, { random })[0]))
    expect(firsts.size).toBe(8)
  })

  it.each([0, 1, 3, 6])('spreads calls evenly with the random policy, even after %i failovers', (failures) => {
    const random = seededRandom(9)
    const counts = new Map<string, number>()
    for (let i = 0; i < 8_000; i++) {
      const chosen = select(eight, { localFirst: false }, { random })[failures] as string
      counts.set(chosen, (counts.get(chosen) ?? 0) + 1)
    }
    for (const count of counts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(150)
  })

  it('spreads calls evenly over the working instances, however many are skipped', () => {
    const many = Array.from({ length: 100 }, (_, i) => instance(`n${i}`))
    const random = seededRandom(4)
    const counts = new Map<string, number>()
    for (let i = 0; i < 20_000; i++) {
      const chosen = select(many, {}, { random }).find((node) => Number(node.slice(1)) >= 80) as string
      counts.set(chosen, (counts.get(chosen) ?? 0) + 1)
    }
    expect(counts.size).toBe(20)
    for (const count of counts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(150)
  })

  it('rotates through all instances with round-robin, separately for each service', () => {
    const turns = new RoundRobinCounters(seededRandom(1))
    const others = eight.filter(({ local }) => !local)
    const round = (service: string): string =>
      select(others, { policy: 'round-robin' }, { turn: () => turns.next(service) })[0] as string
    const firsts: string[] = []
    for (let i = 0; i < 7; i++) {
      firsts.push(round('users'))
      round('other')
    }
    expect(firsts.sort()).toEqual(others.map(({ node }) => node))
  })

  it.each([0, 1, 2, 3])(
    'rotates separately for each method with round-robin, while %i instances are suspected',
    (count) => {
      const turns = new RoundRobinCounters(seededRandom(1))
      const others = eight.filter(({ local }) => !local)
      const suspects = new Set(others.slice(0, count).map(({ node }) => node))
      const healthy = others.slice(count).map(({ node }) => node)
      const firsts: Record<string, string[]> = { get: [], save: [] }
      for (let i = 0; i < healthy.length; i++)
        for (const [method, nodes] of Object.entries(firsts)) {
          const criteria = { policy: 'round-robin', method } as const
          nodes.push(select(others, criteria, { suspects, turn: (name) => turns.next(name) })[0] as string)
        }
      expect([firsts['get']?.sort(), firsts['save']?.sort()]).toEqual([healthy, healthy])
    },
  )

  it('starts with the idlest instance for least-pending and the closest for nearest, and breaks ties at random', () => {
    const pending = (node: string): number => Number(node.slice(1)) % 4
    const random = seededRandom(3)
    const firsts = new Set<string>()
    for (let i = 0; i < 50; i++) {
      const order = select(eight, { policy: 'least-pending', localFirst: false }, { pending, random })
      expect(order.map(pending)).toEqual([0, 0, 1, 1, 2, 2, 3, 3])
      firsts.add(order[0] as string)
    }
    expect([...firsts].sort()).toEqual(['n0', 'n4'])
    const rttMs = (node: string): number | undefined => ({ n5: 1, n2: 3, n7: 2 })[node]
    expect(select(eight, { policy: 'nearest', localFirst: false }, { rttMs }).slice(0, 3)).toEqual(['n5', 'n7', 'n2'])
  })
})

describe('a key', () => {
  const keys = Array.from({ length: 4_000 }, (_, i) => `user-${i}`)
  const ownerOf = (key: string, instances: readonly Instance[]): string => select(instances, { key })[0] as string

  it('maps to the same instance for every caller, whichever instance is local', () => {
    const seen = eight.map((each) => ({ ...each, local: each.node === 'n6' }))
    for (const key of keys.slice(0, 200)) expect(ownerOf(key, seen.reverse())).toBe(ownerOf(key, eight))
  })

  it('maps to each instance about equally often', () => {
    const counts = new Map<string, number>()
    for (const key of keys) counts.set(ownerOf(key, eight), (counts.get(ownerOf(key, eight)) ?? 0) + 1)
    expect(counts.size).toBe(8)
    for (const count of counts.values()) expect(Math.abs(count - 500)).toBeLessThan(100)
  })

  it('moves only when its instance is removed, and then to its second choice', () => {
    const without = eight.filter(({ node }) => node !== 'n4')
    let moved = 0
    for (const key of keys) {
      const order = select(eight, { key })
      if (order[0] !== 'n4') expect(ownerOf(key, without)).toBe(order[0])
      else {
        moved++
        expect(ownerOf(key, without)).toBe(order[1])
      }
    }
    expect(moved).toBeGreaterThan(400)
  })

  it('does not move while nodes are suspected', () => {
    for (const key of keys.slice(0, 100)) {
      const order = select(eight, { key })
      expect(select(eight, { key }, { suspects: new Set(order.slice(0, 2)) })).toEqual(order)
    }
  })

  it('has fixed rendezvous weights, because callers of all versions must agree', () => {
    expect([
      rendezvousWeight(hashOfKey('user-1'), 'api-1'),
      rendezvousWeight(hashOfKey(''), ''),
      rendezvousWeight(hashOfKey('käse'), 'n'),
    ]).toEqual(WEIGHTS)
  })
})

/** These values must never change, or the nodes of a mixed cluster would send one key to two instances. */
const WEIGHTS = [1_053_124_391, 91_794_203, 2_743_299_916]

describe('filters', () => {
  const mixed = [
    instance('v1', { version: '1.0.0', methods: ['get'], meta: { zone: 'a' } }),
    instance('v2', { version: '2.1.0', methods: ['get', 'list'], meta: { zone: 'b' } }),
    instance('beta', { version: '2.2.0-beta.1', methods: ['get', 'list'] }),
    instance('none', { version: '' }),
    instance('odd', { version: 'release-7' }),
  ]

  it.each([
    ['^1.0.0', ['v1']],
    ['>=1', ['v1', 'v2']],
    ['^2.2.0-beta.0', ['beta']],
    ['^3', []],
    ['*', ['v1', 'v2']],
  ])('version %s selects %j, and never an instance without a version', (version, nodes) => {
    expect(select(mixed, { version }).sort()).toEqual(nodes)
  })

  it('method selects the instances that list the method, or all instances if none lists it', () => {
    expect(select(mixed, { method: 'list' }).sort()).toEqual(['beta', 'v2'])
    expect(select(mixed, { method: 'nowhere' })).toHaveLength(5)
  })

  it('where receives the instance, and fails the call if it throws or is async', () => {
    expect(select(mixed, { where: ({ meta }) => meta['zone'] === 'b' })).toEqual(['v2'])
    const where = (): boolean => {
      throw new Error('oops')
    }
    expect(() => select(mixed, { where })).toThrow(/'where' threw an error/)
    expect(() => select(mixed, { where: (async () => false) as never })).toThrow(/'where' returned a promise/)
  })
})
