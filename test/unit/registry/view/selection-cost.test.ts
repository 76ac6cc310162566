/** Checks that cached selection gives the results of a plain scan, and counts the work that a call causes. */
import Range from 'semver/classes/range.js'
import satisfies from 'semver/functions/satisfies.js'
import { describe, expect, it, vi } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import type { Instance } from '../../../../src/registry/records/record.ts'
import type { Registry } from '../../../../src/registry/registry.ts'
import { ClusterView } from '../../../../src/registry/view/cluster-view.ts'
import type { SelectionWish } from '../../../../src/registry/view/selection.ts'
import {
  BOOT_2,
  member,
  newRegistry,
  provideRunning,
  takeBroadcast,
} from '../../../support/registry/registry-cluster.ts'

/** The hash of affinity keys. It must never change, or callers of two versions would disagree about a key. */
function plainWeight(key: string, node: string): number {
  let hash = 0x811c9dc5
  for (const unit of `${key}\0${node}`.split('')) hash = Math.imul(hash ^ unit.charCodeAt(0), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}

/** The random number from which a caller derives its first turn of round-robin, and that turn. */
const FIRST_DRAW = 0.37
const FIRST_TURN = Math.floor(FIRST_DRAW * 2 ** 24)

/** Counts the round-robin calls of each method, and of each set of healthy nodes that a filter selects. */
function nextTurn(turns: Map<string, number>, method: string, subset?: string[]): number {
  const name = subset === undefined ? method : `${method}: ${subset}`
  const turn = turns.get(name) ?? (subset === undefined ? FIRST_TURN : nextTurn(turns, `sets of ${method}`))
  turns.set(name, turn + 1)
  return turn
}

/** Returns the groups of nodes that a call tries one after another. The order within a group is random. */
function plainOrder(
  all: Instance[],
  criteria: SelectionWish,
  suspects: Set<string>,
  turns: Map<string, number>,
): string[][] {
  const { version, major, inZone, where, method = '', key, policy, localFirst = key === undefined } = criteria
  const matching = all
    .filter((each) => version === undefined || satisfies(each.version, version))
    .filter((each) => major === undefined || each.version.startsWith(`${major}.`))
    .filter((each) => (inZone === undefined || each.zone === inZone) && where?.(each) !== false)
  const withMethod = matching.filter(({ methods }) => methods.includes(method))
  const nodes = (withMethod.length > 0 ? withMethod : matching).map(({ node }) => node).sort()
  const local = nodes.filter((node) => localFirst && node === 'caller')
  const others = nodes.filter((node) => !local.includes(node))
  if (key !== undefined)
    return [...local, ...others.sort((a, b) => plainWeight(key, b) - plainWeight(key, a))].map((node) => [node])
  const groups = [local, others.filter((node) => !suspects.has(node)), others.filter((node) => suspects.has(node))]
  if (policy !== 'round-robin' || all.length === 0) return groups
  const turn = nextTurn(turns, method, (version ?? major ?? inZone ?? where) === undefined ? undefined : groups[1])
  return groups.flatMap((group) => group.map((_, i) => [group[(i + turn) % group.length] as string]))
}

it.each([1, 2, 3, 4, 45])('selects what a plain scan selects while the cluster changes (seed %i)', (seed) => {
  const random = seededRandom(seed)
  const pick = <const T>(...values: T[]): T => values[randomInt(random, values.length)] as T
  const callerRandom = seededRandom(1)
  let isRoundRobin = false
  const caller = newRegistry('caller', { zone: 'a', random: () => (isRoundRobin ? FIRST_DRAW : callerRandom()) })
  const providers = [caller, ...Array.from({ length: 6 + 2 * seed }, (_, i) => newRegistry(`n${(i * 7) % 101}`))]
  const suspects = new Set<string>()
  const turns = new Map<string, number>()
  const change = (provider: Registry, at: number): void => {
    const { node } = provider.inspect()
    const state = random() < 0.1 ? 'dead' : pick('alive', 'alive', 'suspect')
    if (provider !== caller) {
      caller.handleMember(member(node, { state, zone: pick('a', 'b', undefined) }))
      suspects[state === 'suspect' ? 'add' : 'delete'](node)
      if (at >= providers.length && random() < 0.5) return
    }
    provider.withdraw('users', at)
    const methods = pick(['get'], ['get', 'put'])
    const status = random() < 0.1 ? 'paused' : 'running'
    const version = pick('1.0.0', '1.4.2', '2.0.0', '2.1.0-rc.1')
    provider.provide({ service: 'users', version, methods, meta: { n: pick(0, 1, 2) }, status }, at)
    if (provider !== caller) caller.mergeState(provider.localState(new Uint8Array()))
  }
  providers.forEach(change)
  let longest = 0
  for (let step = 100; step < 600; step++) {
    if (random() < 0.04) change(pick(...providers), step)
    const excluded = pick(0, 1, 2)
    const criteria: SelectionWish = {
      ...pick<SelectionWish>({}, { policy: 'round-robin' }, { policy: 'random' }, { key: `käse-${step}` }),
      ...pick<SelectionWish>({}, {}, { version: pick('^1.0.0', '>=1.2', '^3', '') }, { major: pick(1, 2) }),
      method: pick('get', 'put', 'missing'),
      inZone: pick(undefined, undefined, 'a'),
      localFirst: pick(undefined, true, false),
      where: pick(undefined, ({ meta }: Instance) => meta['n'] !== excluded),
    }
    isRoundRobin = criteria.policy === 'round-robin'
    const all = caller.getInstances('users')
    const expected = plainOrder(all, criteria, suspects, turns)
    const first = caller.firstCandidate('users', criteria)
    if (first !== undefined) expect(expected.find((group) => group.length > 0)).toContain(first.node)
    const nodes = caller.candidates('users', criteria).map(({ node }) => node)
    longest = Math.max(longest, nodes.length)
    expect([...expected.map(({ length }) => nodes.splice(0, length).sort()), nodes]).toEqual([...expected, []])
  }
  expect(longest).toBeGreaterThan(1)
})

describe('among 300 instances of two versions in two zones, one of them suspected,', () => {
  const COUNT = 300
  function cluster(count = COUNT): Registry {
    const caller = newRegistry('caller', { zone: 'z0' })
    for (let i = 0; i < count; i++) {
      const provider = newRegistry(`n${i}`)
      provider.provide({ service: 'users', version: `1.${i % 2}.0`, methods: ['get'], status: 'running' }, 1)
      caller.handleMember(member(`n${i}`, { zone: `z${i % 2}`, state: i === 7 ? 'suspect' : 'alive' }))
      caller.handleMessage(takeBroadcast(provider))
    }
    return caller
  }

  /** Counts the endpoints that are created, the range checks and the sorts of arrays. */
  function workOf(run: () => void): { endpoints: number; rangeChecks: number; sorts: number } {
    const rangeCheck = vi.spyOn(Range.prototype, 'test')
    const endpoint = vi.spyOn(ClusterView.prototype, 'endpoint')
    const sort = vi.spyOn(Array.prototype, 'sort')
    run()
    const work = {
      endpoints: endpoint.mock.calls.length,
      rangeChecks: rangeCheck.mock.calls.length,
      sorts: sort.mock.calls.length,
    }
    for (const spy of [endpoint, rangeCheck, sort]) spy.mockRestore()
    return work
  }

  const choose = (caller: Registry, criteria: SelectionWish): unknown =>
    caller.firstCandidate('users', criteria) ?? caller.candidates('users', criteria)[0]

  it.each<SelectionWish>([
    { version: '^1' },
    { version: '^1', inZone: 'z0' },
    { version: '^1', key: 'k' },
    { version: '^1', policy: 'round-robin' },
    { version: '^1', where: () => true },
    { policy: 'round-robin' },
    { policy: 'round-robin', where: () => true },
    { key: 'k' },
  ])('a repeated call with %o builds and sorts no list', (criteria) => {
    const caller = cluster()
    choose(caller, criteria)
    expect(workOf(() => choose(caller, criteria))).toEqual({ endpoints: 0, rangeChecks: 0, sorts: 0 })
  })

  it.each<SelectionWish>([{}, { key: 'k' }, { policy: 'round-robin' }])(
    '`where` runs once for each instance with %o',
    (criteria) => {
      const where = vi.fn(() => true)
      choose(cluster(), { ...criteria, where })
      expect(where).toHaveBeenCalledTimes(COUNT)
    },
  )

  it.each<SelectionWish>([{ version: '^1' }, { inZone: 'z0' }, { key: 'k' }, { where: () => true }])(
    'a call with %o finds its first instance without ordering the others',
    (criteria) => expect(cluster().firstCandidate('users', criteria)).toBeDefined(),
  )

  it('a change costs one new list, and one range check for each version', () => {
    const caller = cluster()
    choose(caller, { version: '^1' })
    caller.handleMember(member('n0', { state: 'left' }))
    const work = workOf(() => {
      for (let i = 0; i < 10; i++) choose(caller, { version: '^1' })
    })
    expect(work).toEqual({ endpoints: COUNT - 1, rangeChecks: 2, sorts: 0 })
  })

  it('a list survives changes of other services, and member updates that do not affect it', () => {
    const caller = cluster()
    const list = caller.shortlist('users', {})
    const other = newRegistry('other')
    provideRunning(other, 'orders')
    other.provide({ service: 'users', version: '1.0.0', methods: ['get'], status: 'paused' }, 1)
    caller.handleMember(member('other'))
    caller.handleMessage(takeBroadcast(other))
    expect(caller.getNodes('orders')).toEqual(['other'])
    for (const state of ['suspect', 'alive', 'dead'] as const) caller.handleMember(member('other', { state }))
    caller.handleMember(member('other', { bootId: BOOT_2 }))
    caller.handleMember(member('n0', { zone: 'z0' }))
    provideRunning(caller, 'orders')
    expect(caller.shortlist('users', {})).toBe(list)
  })

  it('dropped lists do not count towards the limits of the cache', () => {
    const caller = cluster(64)
    provideRunning(caller, 'orders')
    const list = caller.shortlist('orders', {})
    for (let i = 0; i < 4_200; i++) {
      caller.handleMember(member('n0', { zone: 'z0', state: i % 2 === 0 ? 'suspect' : 'alive' }))
      choose(caller, {})
    }
    expect(caller.shortlist('orders', {})).toBe(list)
  })

  it.each([
    ['long', '>=1 <2.0.', COUNT, 900],
    ['empty', '3.0.', 2, 4_200],
  ])('the cache keeps 100 %s lists for different ranges, but not any number of them', (_, prefix, count, tooMany) => {
    const caller = cluster(count)
    const isCachedAfter = (ranges: number): boolean => {
      for (let i = 0; i < ranges; i++) choose(caller, { version: `${prefix}${i}` })
      return workOf(() => choose(caller, { version: `${prefix}0` })).rangeChecks === 0
    }
    expect([isCachedAfter(100), isCachedAfter(tooMany)]).toEqual([true, false])
  })
})
