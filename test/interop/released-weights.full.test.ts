/** Weighted instances in clusters with released versions, on real sockets. */
import { afterEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../src/index.ts'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, type Shoal, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

let nodes: ShoalNode[] = []
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  nodes = []
})

async function start(shoal: Shoal, name: string, seed?: ShoalNode): Promise<ShoalNode> {
  const node = await shoal.createNode({
    bind: '127.0.0.1:0',
    cluster: 'mixed',
    name,
    seeds: seed ? [seed.address] : [],
  })
  nodes.push(node)
  return node
}

describe('a weight', () => {
  for (const release of WIRE_RELEASES) {
    it.skipIf(!isInHistory(release))(`is used by release ${release}, which passes it on unchanged`, async () => {
      const provider = await start(current, 'provider')
      const small = await provider.provide('small', { get: () => 'ok' }, { weight: 0, meta: { a: 1 } })
      const largeMeta = { text: 'x'.repeat(5_000) }
      await provider.provide('large', { get: () => 'ok' }, { weight: 0.25, meta: largeMeta })
      const released = await start(await importRelease(release), 'released', provider)
      await released.provide('old', { get: () => 'ok' })
      await until('the release has the metadata', () => released.getInstances('large')[0]?.metaPending === false)
      expect(released.getInstances('large')[0]?.meta).toEqual(largeMeta)
      expect(released.getInstances('small')[0]?.meta).toMatchObject({ a: 1 })
      const answer = await released.callCb('small', 'get', []).catch((error) => error.code)
      expect(answer).toBe('NO_INSTANCES')

      // This node receives all records from the release, which decodes and encodes them again.
      const late = await start(current, 'late', released)
      await late.waitForServices(['small', 'large', 'old'])
      expect(['small', 'large', 'old'].map((name) => late.getInstances(name)[0]?.weight)).toEqual([0, 0.25, 1])

      small.setWeight(7)
      await until('the new weight has arrived', () => late.getInstances('small')[0]?.weight === 7)
      for (const node of nodes) expect(node.inspect().registry.drops, node.name).toMatchObject({ malformed: 0 })
    })
  }
})
