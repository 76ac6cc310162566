/** Middleware that changes the replies of `shoal.once`. Virtual time. */
import { expect, it, onTestFinished } from 'vitest'
import { isShoalError, type NodeOptions } from '../../../src/index.js'
import { runOnce } from '../../../src/once/index.js'
import { createTestNetwork } from '../../../src/testing/index.js'
import { WITHOUT_DEFAULTS } from '../../support/nodes/test-network.js'

const replacing = (change: (result: unknown) => unknown) => [
  async (_call: unknown, next: () => unknown) => change(await next()),
]
const wrap = replacing((data) => ({ data }))
const unwrap = replacing((result) => (result as { data: unknown }).data)
const blankItems = replacing((result) => (Array.isArray(result) ? [null] : result))

it.each<[string, number, number, Pick<NodeOptions, 'use' | 'useOutgoing'>]>([
  ['passes replies on', 1, 0, { use: replacing((result) => result) }],
  ['wraps replies', 3, 1, { use: wrap }],
  ['fills in empty replies', 1, 1, { use: replacing((result) => result ?? { ok: true }) }],
  ['wraps and unwraps replies', 1, 1, { use: wrap, useOutgoing: unwrap }],
  ['replaces the items of lists', 1, 1, { useOutgoing: blankItems }],
])(
  'middleware that %s leads to %i runs, and %i faults on each node',
  WITHOUT_DEFAULTS,
  async (_name, runs, faults, options) => {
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
    expect(results.filter(({ ran }) => ran)).toHaveLength(runs)
    // Middleware that returns undefined also causes RESULT_DROPPED.
    const ofOnce = reasons.filter((reason) => reason !== 'RESULT_DROPPED')
    expect(ofOnce).toEqual(Array(3 * faults).fill('lease-reply-replaced'))
  },
)
