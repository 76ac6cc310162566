/** How many addresses of a round `SeedJoiner` joins, and when. Runs in virtual time. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { formatHostPort } from '../../../../src/base/address.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { JoinResult } from '../../../../src/membership/index.ts'
import { SeedJoiner, SnapshotMembers } from '../../../../src/membership/seeds/seed-joiner.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

const REPLY_MS = 10
const HOSTS = Array.from({ length: 32 }, (_, index) => `10.0.0.${index}`)

/** Starts a node whose seeds resolve to `HOSTS` in order. A host that is in none of the clusters never answers. */
function startJoiner(clusters: readonly (readonly string[])[], until: 'first' | 'all' = 'first') {
  const time = new VirtualTime()
  const { clock } = time
  const startedAt = clock.monotonicMs()
  const random = seededRandom(1)
  const live = new Set<string>()
  const unresolved = [...HOSTS]
  const joinedAt = new Map<string, number>()
  const onResults = vi.fn<(results: readonly JoinResult[]) => void>()
  const joiner = new SeedJoiner({
    clock,
    random,
    seeds: ['pods:1', 'more-pods:1'],
    snapshotMembers: new SnapshotMembers([], random),
    resolve: (_, done) => {
      const targets = unresolved.splice(0, 16).map((host) => ({ seed: 'pods:1', address: { host, port: 1 } }))
      done({ targets, failures: [], total: targets.length })
    },
    markTried: () => {},
    isOwn: () => false,
    join: (to, done) => {
      if (!joinedAt.has(to.host)) joinedAt.set(to.host, clock.monotonicMs() - startedAt)
      const members = clusters.find((hosts) => hosts.includes(to.host))
      clock.setTimeout(
        () => {
          for (const host of members ?? []) live.add(formatHostPort({ host, port: 1 }))
          done(members === undefined ? { error: 'timeout' } : undefined)
        },
        members === undefined ? 10_000 : REPLY_MS,
      )
    },
    liveAddresses: () => live,
    onRound: () => {},
    onUnresponsive: () => {},
  })
  onTestFinished(() => {
    joiner.close()
    time.close()
  })
  joiner.start(until, onResults)
  return { time, joiner, joinedAt, onResults }
}

it('joins three of 32 addresses that belong to one cluster, and reports all of them', async () => {
  const { time, joinedAt, onResults } = startJoiner([HOSTS], 'all')
  await time.advance(2_000)
  expect([...joinedAt.keys()]).toEqual(HOSTS.slice(0, 3))
  expect(onResults.mock.lastCall?.[0].map(({ error }) => error)).toEqual(HOSTS.map(() => undefined))
})

it('joins a separate cluster behind the last address in the same round', async () => {
  const { time, joinedAt } = startJoiner([HOSTS.slice(0, -1), HOSTS.slice(-1)])
  await time.advance(REPLY_MS)
  expect([...joinedAt.keys()]).toEqual([...HOSTS.slice(0, 3), HOSTS.at(-1)])
})

it('contacts the last address within 1 s if all other addresses are unresponsive', async () => {
  const { time, joinedAt } = startJoiner([HOSTS.slice(-1)])
  await time.advance(2_000)
  expect(joinedAt.get(HOSTS.at(-1)!)).toBeLessThanOrEqual(1_000)
})

it('starts no waiting join after close, and still ends the round', async () => {
  const { time, joiner, joinedAt, onResults } = startJoiner([], 'all')
  joiner.close()
  await time.advance(10_000)
  expect(joinedAt.size).toBe(3)
  expect(onResults.mock.lastCall?.[0].filter(({ error }) => error !== undefined)).toHaveLength(HOSTS.length)
})

it('join() pings the members that it skips, and reports an error for one that has just become unreachable', async () => {
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  onTestFinished(() => net.close())
  let merges = 0
  const admitMerge = (): boolean => ++merges > 0
  const names = Array.from({ length: 12 }, (_, index) => `pod-${index}`)
  const pods = []
  for (const name of names) pods.push(await net.node({ name, seeds: ['pod-0'], admitMerge }))
  await net.settled()
  await net.advance(10_000)
  const node = await net.node({ name: 'new' })
  const lost = pods.slice(-2)
  net.partition(lost)
  merges = 0
  const results = await net.run(node.join(pods.map(({ address }) => address)))
  const failed = results.filter(({ error }) => error !== undefined).map(({ address }) => address)
  expect(results).toHaveLength(pods.length)
  expect(failed.sort()).toEqual(lost.map(({ address }) => address).sort())
  expect(merges).toBeLessThanOrEqual(3)
})
