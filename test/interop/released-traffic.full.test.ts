/** The traffic in the stats stream, in clusters with released versions, on real sockets. */

import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { NODE_MODULE } from '../../src/base/names.ts'
import { serviceMapOf } from '../../src/cli/service-map/service-map.ts'
import { StatsBoard } from '../../src/cli/stats-board.ts'
import type { ClusterClient } from '../../src/client/cluster-client.ts'
import type { ShoalNode } from '../../src/index.ts'
import * as current from '../../src/index.ts'
import type { NodeStats } from '../../src/node/diagnostics/node-stats.ts'
import {
  importRelease,
  isInHistory,
  LATEST_RELEASE,
  type Shoal,
  WIRE_RELEASES,
} from '../support/package/released-versions.ts'

let nodes: ShoalNode[] = []
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  nodes = []
})

async function start(shoal: Shoal, name: string, seed?: ShoalNode): Promise<ShoalNode> {
  const seeds = seed ? [seed.address] : []
  const node = await shoal.createNode({ bind: '127.0.0.1:0', cluster: 'mixed', name, seeds })
  nodes.push(node)
  return node
}

function openStats(reader: ShoalNode, { name }: ShoalNode, args: unknown[]): AsyncGenerator<NodeStats, void> {
  return reader.streamCb<NodeStats>(NODE_MODULE, 'figures', args, { nodes: [name], timeout: 60_000 })
}

async function firstOf(
  stream: AsyncIterable<NodeStats>,
  matches = (_stats: NodeStats): boolean => true,
): Promise<NodeStats | undefined> {
  for await (const stats of stream) if (matches(stats)) return stats
  return undefined
}

describe('the traffic of a node', () => {
  for (const release of WIRE_RELEASES) {
    it.skipIf(!isInHistory(release))(`includes calls from and to release ${release}`, async () => {
      const node = await start(current, 'current')
      await node.provide('front', { get: () => node.callCb('old', 'get', []) })
      const released = await start(await importRelease(release), 'released', node)
      await released.provide('old', { get: () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })) })
      await Promise.all([node.waitForServices(['old']), released.waitForServices(['front'])])

      const streams = [openStats(released, node, [100]), openStats(node, released, [100, { traffic: true }])]
      for (const [index, stats] of (await Promise.all(streams.map((stream) => firstOf(stream)))).entries()) {
        expect(stats).toHaveProperty('callsPerSecond')
        // Only the second stream asks for traffic.
        expect(stats?.traffic !== undefined).toBe(index === 1)
      }

      const stream = openStats(node, node, [100, { traffic: true }])
      await stream.next()
      await expect(released.callCb('front', 'get', [])).rejects.toMatchObject({ code: 'REMOTE' })
      const { served, edges } = (await firstOf(stream, ({ traffic }) => traffic?.served.length !== 0))?.traffic ?? {}
      const front = { kind: 'service', name: 'front' }
      expect(served).toMatchObject([{ by: front, count: 1, failed: 1, passedOn: 1 }])
      expect(edges).toMatchObject([{ from: front, to: { kind: 'service', name: 'old' }, count: 1, failed: 1 }])
    })
  }
})

it.skipIf(!isInHistory(LATEST_RELEASE))('the service map counts the running calls of both versions', async () => {
  const node = await start(current, 'current')
  const released = await start(await importRelease(LATEST_RELEASE), 'released', node)
  const stop = new AbortController()
  onTestFinished(() => stop.abort())
  const hold = vi.fn(() => new Promise<void>((resolve) => stop.signal.addEventListener('abort', () => resolve())))
  await released.provide('old', { get() {}, hold: () => hold() })
  await node.provide('front', { hold: () => node.callCb('old', 'hold', [], { timeout: 60_000 }) })
  await Promise.all([node.waitForServices(['old']), released.waitForServices(['front'])])
  released.callCb('front', 'hold', [], { timeout: 60_000 }).catch(() => {})
  await vi.waitFor(() => expect(hold).toHaveBeenCalled(), 20_000)

  const members = node.members()
  const client = { members, live: members, rpc: async () => ({ calls: node }) }
  const board = await StatsBoard.open(client as unknown as ClusterClient, stop.signal)
  const instances = ['front', 'old'].flatMap((service) => node.getInstances(service))
  await vi.waitFor(async () => {
    await node.callCb('old', 'get', [])
    const { vertices, nodesWithoutTraffic } = serviceMapOf({ members, instances, rows: board.rows() })
    expect(nodesWithoutTraffic).toBe(0)
    expect(vertices.filter(({ kind }) => kind === 'service')).toMatchObject([
      { name: 'front', verdict: 'healthy', unfinished: { running: 1, waiting: 0 } },
      {
        name: 'old',
        verdict: 'healthy',
        unfinished: { running: 1, waiting: 0 },
        stats: { meanMs: expect.any(Number) },
      },
    ])
  }, 20_000)
  stop.abort()
})
