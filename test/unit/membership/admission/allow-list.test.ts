/** A starting node whose own `allow` list excludes the members behind its seeds. Runs in virtual time. */
import { expect, it } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('a node whose allow list excludes all members reports that, and is ready only after readyAloneAfter', async () => {
  await using net = createTestNetwork()
  const seed = await net.node({ name: 'seed' })
  seed.on('fault', () => {})
  const node = await net.node({ seeds: [seed], allow: ['192.168.0.0/16'], readyAloneAfter: 40_000 })
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  await net.advance(30_000)
  expect(node.health().ready).toBe(false)
  expect(faults).toMatchObject([{ code: 'JOIN_FAILED', message: expect.stringContaining("'allow' list of this node") }])
  await net.advance(30_000)
  expect(node.health().ready).toBe(true)
})

it('a node whose allow list excludes only some members joins', async () => {
  await using net = createTestNetwork()
  const seed = await net.node()
  await net.node()
  await net.settled()
  const node = await net.node({ seeds: [seed], allow: [`${seed.address.split(':')[0]}/32`], requireSeed: true })
  expect(node.members().map(({ name }) => name)).toContain(seed.name)
})
