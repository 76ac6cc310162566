/** Nested calls with large arguments, in a cluster that mixes the last release without depths with this version. */
import { expect, it, onTestFinished } from 'vitest'
import * as shoal from '../../src/index.ts'
import type { IncomingCall } from '../../src/rpc/serving/incoming-call.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { importRelease, isInHistory } from '../support/package/released-versions.ts'

const RELEASE = '2.0.0'

// An old node closes the connection if a request has a depth.
it.skipIf(!isInHistory(RELEASE))(`a chain of calls passes a node of ${RELEASE}, and continues at depth 1`, async () => {
  const { cluster } = new TestNodes()
  const libraries = { first: shoal, second: shoal, old: (await importRelease(RELEASE)) as typeof shoal }
  const nodes: shoal.ShoalNode[] = []
  const depths: unknown[] = []
  for (const [name, library] of Object.entries(libraries)) {
    const node = await library.createNode({ cluster, bind: '127.0.0.1:0', seeds: nodes.map(({ address }) => address) })
    onTestFinished(() => node.close())
    nodes.push(node)
    const pass = ([next, ...rest]: string[], text: string): unknown => {
      depths.push((library.currentCall() as Partial<IncomingCall>).outerMethods?.length ?? name)
      return next === undefined ? text.length : node.callCb(next, 'pass', [rest, text])
    }
    await node.provide(name, { pass })
  }
  await Promise.all(nodes.map((node) => node.waitForServices(Object.keys(libraries))))

  const chain = ['second', 'first', 'old', 'second', 'first', 'old']
  expect(await nodes[0]!.callCb('first', 'pass', [chain, 't'.repeat(200_000)], { timeout: 60_000 })).toBe(200_000)
  expect(depths).toEqual([0, 1, 2, 'old', 1, 2, 'old'])
})
