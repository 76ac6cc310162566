import { afterEach, expect, it } from 'vitest'
import { isShoalError } from '../../../src/base/errors.ts'
import type { Membership } from '../../../src/membership/membership.ts'
import { MembershipCluster, type WatchedMembership } from '../../support/membership/membership-node.ts'
import { until } from '../../support/until.ts'

const clusters: MembershipCluster[] = []
function newCluster(label?: string): MembershipCluster {
  const cluster = new MembershipCluster(label)
  clusters.push(cluster)
  return cluster
}

afterEach(async () => {
  await Promise.all(clusters.splice(0).map((cluster) => cluster.closeAll()))
})

it('a node that leaves is listed as left by all members, and never as dead', async () => {
  const [a, b, c, d] = await newCluster().form('a', 'b', 'c', 'd')
  expect(await d!.membership.leave(20_000)).toBe(true)
  await Promise.all([a!, b!, c!].map((node) => node.untilState('d', 'left')))
  await d!.membership.close()
  expect(a!.events.filter(({ member }) => member.name === 'd').map(({ type }) => type)).not.toContain('dead')
})

it('a tag change reaches all members', async () => {
  const nodes = await newCluster().form('a', 'b', 'c')
  nodes[1]!.membership.setTags({ role: 'db', zone: 'eu-1' })
  const isSeen = (): ((node: { membership: Membership }) => boolean) => (node) =>
    node.membership.member('b')?.tags['zone'] === 'eu-1'
  await Promise.all(nodes.map((node) => node.until(isSeen())))
  expect(nodes[0]!.membership.member('b')?.tags).toEqual({ role: 'db', zone: 'eu-1' })
})

it('oversized tags are rejected and the old tags are kept', async () => {
  const a = await newCluster().start('a', { tags: { role: 'web' } })
  let failure: unknown
  try {
    a.membership.setTags({ role: 'x'.repeat(600) })
  } catch (error) {
    failure = error
  }
  expect(isShoalError(failure, 'TOO_LARGE')).toBe(true)
  expect(a.membership.member('a')?.tags).toEqual({ role: 'web' })
})

it.each([
  ['shop', 'office'],
  ['shop', ''],
  ['', 'office'],
])(
  "clusters '%s' and '%s' do not merge in either direction, and both count the dropped requests",
  async (one, other) => {
    const a = await newCluster(one).start('a')
    const b = await newCluster(other).start('b')
    const [fromA] = await a.membership.join([b.membership.address])
    const [fromB] = await b.membership.join([a.membership.address])
    expect(fromA?.error).toBeDefined()
    expect(fromB?.error).toBeDefined()
    expect([a.view(), b.view()]).toEqual([{ a: 'alive' }, { b: 'alive' }])
    for (const node of [a, b]) {
      const { drops } = node.membership.stats()
      expect((drops['wrong-label'] ?? 0) + (drops['bad-label'] ?? 0)).toBeGreaterThan(0)
    }
  },
)

it('close is idempotent, and other methods are harmless after it', async () => {
  const [a, b] = await newCluster().form('a', 'b')
  await Promise.all([a!.membership.close(), a!.membership.close()])
  await a!.membership.close()
  a!.membership.setTags({ role: 'late' })
  a!.membership.syncWith('b')
  expect(await a!.membership.leave(1_000)).toBe(false)
  expect(await a!.membership.join([b!.membership.address])).toMatchObject([{ error: 'closed' }])
})

it('the packets and bytes that one of two nodes counts as sent are counted as received by the other', async () => {
  const [a, b] = (await newCluster().form('a', 'b')) as [WatchedMembership, WatchedMembership]
  const { packetsSent, packetBytesSent } = a.membership.stats()
  expect(packetBytesSent).toBeGreaterThan(packetsSent)
  await until('b has received all of it', () => {
    const { packetsReceived, packetBytesReceived } = b.membership.stats()
    return packetsReceived >= packetsSent && packetBytesReceived >= packetBytesSent
  })
})
