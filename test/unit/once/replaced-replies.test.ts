/** Replies of `shoal.once` that middleware tries to change, or that a peer has replaced. Virtual time. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { isShoalError, type NodeOptions } from '../../../src/index.ts'
import { runOnce } from '../../../src/once/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { FakeCluster } from './fake-cluster.ts'

const replacing = (change: (result: unknown) => unknown) => [
  async (_call: unknown, next: () => unknown) => change(await next()),
]
const wrap = replacing((data) => ({ data }))
const unwrap = replacing((result) => (result as { data: unknown }).data)
const blankItems = replacing((result) => (Array.isArray(result) ? [null] : result))

it.each<[string, Pick<NodeOptions, 'use' | 'useOutgoing'>]>([
  ['passes replies on', { use: replacing((result) => result) }],
  ['wraps replies', { use: wrap }],
  ['fills in empty replies', { use: replacing((result) => result ?? { ok: true }) }],
  ['wraps and unwraps replies', { use: wrap, useOutgoing: unwrap }],
  ['replaces the items of lists', { useOutgoing: blankItems }],
])('middleware that %s does not affect a job', async (_name, options) => {
  const net = createTestNetwork({ seed: 1, latencyMs: 2 })
  onTestFinished(() => net.close())
  const nodes = [await net.node(options), await net.node(options), await net.node(options)]
  await net.settled()
  const reasons: unknown[] = []
  for (const node of nodes)
    node.on('fault', (fault) => reasons.push(isShoalError(fault) && (fault.reason ?? fault.code)))
  for (const node of nodes) await net.run(runOnce(node, `own:${node.name}`, () => {}))
  const results = await net.run(Promise.all(nodes.map((node) => runOnce(node, 'report:monday', () => {}))))
  await net.advance(5_000)
  expect(results.filter(({ ran }) => ran)).toHaveLength(1)
  expect(reasons).toEqual([])
})

it('a node reports one fault if the replies of its arbiter arrive wrapped', async () => {
  await using net = createTestNetwork()
  const cluster = new FakeCluster((await net.node()).clock)
  const [arbiter, node] = [cluster.add('arbiter'), cluster.add('other')]
  const report = vi.spyOn(node, 'report')
  for (const each of [arbiter, node]) await net.run(runOnce(each, `own:${each.name}`, () => {}))
  expect(report).not.toHaveBeenCalled()
  cluster.mapReply = (data) => ({ data })
  for (const day of ['monday', 'tuesday']) await net.run(runOnce(node, `report:${day}`, () => {}))
  expect(report.mock.calls).toMatchObject([[{ code: 'SERVICE_FAILED', reason: 'lease-reply-replaced' }]])
})
