/** Which seeds `SeedJoiner` contacts, and how often. Runs in virtual time. */
import { expect, it, vi } from 'vitest'
import { formatHostPort } from '../../../../src/base/address.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { JoinResult, Seeds } from '../../../../src/membership/index.ts'
import { checkSeeds } from '../../../../src/membership/seeds/seed.ts'
import { SeedJoiner, SnapshotMembers } from '../../../../src/membership/seeds/seed-joiner.ts'
import { SeedLookup } from '../../../../src/membership/seeds/seed-lookup.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { TestResolver } from '../../../support/network/test-resolver.ts'

interface Given {
  readonly seeds: Seeds
  readonly resolver?: TestResolver
  /** The addresses of the live members. All other addresses refuse the join. */
  readonly live?: ReadonlySet<string>
  readonly forMs: number
  /** Receives the results of `start('first')`. */
  readonly onResults?: (results: readonly JoinResult[]) => void
}

/** Returns the addresses that a node contacts within `forMs`, in order. */
async function contacted(given: Given): Promise<string[]> {
  const { seeds, resolver = new TestResolver(), live = new Set(), forMs, onResults = () => {} } = given
  const pace = new VirtualTime()
  const { clock } = pace
  const random = seededRandom(live.size)
  const isOwn = (): boolean => false
  const tried: string[] = []
  const lookup = new SeedLookup({ clock, resolver, random, defaultPort: 1, isOwn, reaches: () => true })
  const joiner = new SeedJoiner({
    clock,
    seeds: checkSeeds(seeds, 1),
    snapshotMembers: new SnapshotMembers([], random),
    resolve: (list, done) => void lookup.find(list).then(done),
    markTried: (target) => lookup.markTried(target),
    random,
    isOwn,
    join: (to, done) => {
      tried.push(formatHostPort(to))
      done(live.has(formatHostPort(to)) ? undefined : { error: 'refused' })
    },
    liveAddresses: () => live,
    onRound: () => {},
    onUnresponsive: () => {},
  })
  joiner.start('first', onResults)
  await pace.advance(forMs)
  joiner.close()
  pace.close()
  return tried
}

const dead = Array.from({ length: 300 }, (_, i) => `10.0.${i >> 8}.${i & 255}`)

it.each<[string, Omit<Given, 'forMs'>]>([
  ['a list of 300', { seeds: dead.map((host) => `${host}:1`) }],
  ['a function that gives 300', { seeds: () => dead.map((host) => `${host}:1`) }],
  ['a name with 300 addresses', { seeds: ['dns://pods:1'], resolver: new TestResolver().host('pods', ...dead) }],
  [
    '300 names',
    {
      seeds: dead.map((_, i) => `pod-${i}:1`),
      resolver: dead.reduce((names, host, i) => names.host(`pod-${i}`, host), new TestResolver()),
    },
  ],
])('given %s, tries every dead seed within 10 s, and before it repeats any', async (_, given) => {
  const tried = await contacted({ ...given, forMs: 10_000 })
  expect(new Set(tried.slice(0, 300)).size).toBe(300)
})

it('members share the checks of absent seeds, so each contacts fewer seeds in a larger cluster', async () => {
  const seeds = Array.from({ length: 64 }, (_, i) => `10.0.0.${i}:1`)
  const afterStart = async (members: number): Promise<number> => {
    const others = Array.from({ length: members - 32 }, (_, i) => `10.1.${i >> 8}.${i & 255}:1`)
    const live = new Set([...seeds.slice(0, 32), ...others])
    const [start, hour] = [1_000, 901_000].map((forMs) => contacted({ seeds, live, forMs }))
    return (await hour!).length - (await start!).length
  }
  const [small, large] = [await afterStart(100), await afterStart(400)]
  expect(small).toBeGreaterThan(large)
  expect(large).toBeGreaterThan(5)
  expect(large).toBeLessThan(30)
})

it('reports the first seed that answers without waiting for seeds whose lookup hangs', async () => {
  const onResults = vi.fn()
  const seeds = [() => new Promise<string[]>(() => {}), 'dns://hanging:1', '10.0.0.1:1']
  const resolver = new TestResolver().hang('hanging')
  await contacted({ seeds, resolver, live: new Set(['10.0.0.1:1']), forMs: 1, onResults })
  expect(onResults.mock.calls).toEqual([[[{ seed: '10.0.0.1:1', address: '10.0.0.1:1', error: undefined }]]])
})

it('joins an address once if several seeds resolve to it, and reports a result for each seed', async () => {
  const onResults = vi.fn<(results: readonly JoinResult[]) => void>()
  const resolver = new TestResolver().host('a', '10.0.0.1').host('b', '10.0.0.1')
  expect(await contacted({ seeds: ['a:1', 'b:1'], resolver, forMs: 1, onResults })).toEqual(['10.0.0.1:1'])
  const results = onResults.mock.calls.flat(2).map(({ seed, error }) => `${seed} ${error}`)
  expect(results.sort()).toEqual(['a:1 refused', 'b:1 refused'])
})
