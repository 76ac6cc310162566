import { afterEach, expect, it } from 'vitest'
import { isShoalError } from '../../../src/base/errors.ts'
import type { MembershipOptions } from '../../../src/membership/options.ts'
import { base64, KEY_A, KEY_B, KEY_C } from '../../support/membership/gossip-encryption.ts'
import { MembershipCluster, type WatchedMembership } from '../../support/membership/membership-node.ts'
import { until } from '../../support/until.ts'

const LABEL = 'sealed'
/** The number of pings and acks in several probe intervals. */
const PACKETS_OF_SOME_PROBES = 10
const clusters: MembershipCluster[] = []

afterEach(async () => {
  await Promise.all(clusters.splice(0).map((cluster) => cluster.closeAll()))
})

function newCluster(label = LABEL): MembershipCluster {
  const cluster = new MembershipCluster(label)
  clusters.push(cluster)
  return cluster
}

type Options = Partial<MembershipOptions>

/** Starts these nodes one after the other, each with the first as its seed, and waits until each sees all alive. */
async function form(cluster: MembershipCluster, ...each: readonly Options[]): Promise<WatchedMembership[]> {
  const nodes: WatchedMembership[] = []
  for (const [index, options] of each.entries()) {
    const seeds = nodes.slice(0, 1).map(({ membership }) => membership.address)
    const node = await cluster.start(`n${index + 1}`, { seeds, ...options })
    await node.membership.joinSeeds()
    nodes.push(node)
  }
  await Promise.all(nodes.map((node) => node.until(seesAlive(nodes.length))))
  return nodes
}

function seesAlive(count: number): (node: WatchedMembership) => boolean {
  return (node) => Object.values(node.view()).filter((state) => state === 'alive').length === count
}

const strangers: readonly [string, Options, Options, string][] = [
  ['another key', { keys: [KEY_A] }, { keys: [KEY_B] }, 'none of the keys'],
  ['no key', { keys: [KEY_A] }, {}, 'this node has no keys'],
  ['a key that the cluster lacks', {}, { keys: [KEY_A] }, 'does not encrypt'],
]
it.each(strangers)(
  'a node with %s cannot join in either direction, and the error gives the reason',
  async (_, one, other, message) => {
    const cluster = newCluster()
    const a = await cluster.start('a', one)
    const b = await cluster.start('b', other)
    const [fromB] = await b.membership.join([a.membership.address])
    const [fromA] = await a.membership.join([b.membership.address])
    expect(fromB?.error).toContain(message)
    expect(fromA?.error).toMatch(/keys|encrypt/)
    expect([a.view(), b.view()]).toEqual([{ a: 'alive' }, { b: 'alive' }])
    for (const { membership } of [a, b]) {
      const { drops } = membership.stats()
      expect((drops['bad-seal'] ?? 0) + (drops.encrypted ?? 0) + (drops.plaintext ?? 0)).toBeGreaterThan(0)
    }
  },
)

it('keys can be rotated in a running cluster without any member being suspected', async () => {
  const keys = [KEY_A]
  const nodes = await form(newCluster(), { keys }, { keys }, { keys })
  const before = nodes.map(({ events }) => events.length)
  let version = 0
  // Checks that an update from each node reaches all nodes with the keys of the current step.
  const expectGossipWorks = async (): Promise<void> => {
    const tag = String(++version)
    for (const { membership } of nodes) membership.setTags({ version: tag })
    const hasAll = (node: WatchedMembership): boolean =>
      node.membership.members().every(({ tags }) => tags['version'] === tag)
    await Promise.all(nodes.map((node) => node.until(hasAll)))
  }
  const isProbed = async (): Promise<void> => {
    const wanted = nodes.map(({ membership }) => membership.stats().packetsReceived + PACKETS_OF_SOME_PROBES)
    await until('some probes went by', () =>
      nodes.every(({ membership }, index) => membership.stats().packetsReceived >= (wanted[index] ?? 0)),
    )
  }
  const rings = nodes.map(({ membership }) => membership.keyring)
  for (const [oldKey, newKey] of [
    [KEY_A, base64(KEY_C)],
    [KEY_C, KEY_B],
  ] as const) {
    for (const step of [
      (ring: (typeof rings)[number]) => ring.add(newKey),
      (ring: (typeof rings)[number]) => ring.use(newKey),
    ]) {
      for (const ring of rings) {
        step(ring)
        await expectGossipWorks()
      }
      await isProbed()
    }
    for (const ring of rings) ring.remove(oldKey)
    await expectGossipWorks()
    await isProbed()
  }
  for (const ring of rings) expect(ring.list()).toEqual([base64(KEY_B)])
  for (const [index, node] of nodes.entries()) {
    const types = new Set(node.events.slice(before[index]).map(({ type }) => type))
    expect([...types]).toEqual(['update'])
    // A packet may have been in flight when its key was removed.
    expect(node.membership.stats().drops['bad-seal'] ?? 0).toBeLessThan(5)
  }
})

it.each([
  [{ keys: ['too-short'] }, 'keys[0]'],
  [{ keys: [] }, 'keys is empty'],
])('rejects the options %j with an explanation', async (options, message) => {
  const failure: unknown = await newCluster()
    .start('a', options)
    .catch((error: unknown) => error)
  expect(isShoalError(failure, 'INVALID_OPTION')).toBe(true)
  expect((failure as Error).message).toContain(message)
})
