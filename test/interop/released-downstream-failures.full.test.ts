/** The status of a route whose handler runs on a released node, and fails because one of its own calls has failed. */

import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.ts'
import { defineService, method } from '../../src/index.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'

const VERSION = { version: '1.0.0' }
const Stock = defineService('stock', VERSION, { reserve: method() })
const Shop = defineService('shop', VERSION, {
  absent: method({ http: 'POST /absent', input: z.void() }),
  slow: method({ http: 'POST /slow', input: z.void() }),
  imitation: method({ http: 'POST /imitation', input: z.void() }),
})

for (const release of WIRE_RELEASES)
  it.skipIf(!isInHistory(release))(`maps the failed calls of a handler on ${release} to 502 and 504`, async () => {
    const released = await importRelease(release)
    const nodes = new TestNodes()
    onTestFinished(() => nodes.close())
    const [node] = await nodes.startAll('gateway')
    const old = await released.createNode({ cluster: nodes.cluster, bind: '127.0.0.1:0', seeds: [node.address] })
    onTestFinished(() => old.close())

    const methods = { absent: released.method(), slow: released.method(), imitation: released.method() }
    await node.provide(Stock, { reserve: () => new Promise(() => {}) })
    await old.provide(released.defineService('shop', VERSION, methods), {
      absent: () => old.callCb('nobody', 'reserve', []),
      slow: () => old.callCb('stock', 'reserve', [], { timeout: 50 }),
      imitation: () => Promise.reject(Object.assign(new Error('busy'), { code: 'OVERLOADED' })),
    })
    await Promise.all([old.waitForServices(['stock']), node.waitForServices(['shop'])])
    const gateway = createGateway(node, [Shop])
    const post = async (path: string): Promise<unknown> =>
      (await gateway.fetch(new Request(`http://shop.test/${path}`, { method: 'POST' }))).json()

    const failed = { title: expect.any(String), code: 'REMOTE', executed: 'yes' }
    expect(await post('absent')).toEqual({ ...failed, status: 502 })
    expect(await post('slow')).toEqual({ ...failed, status: 504 })
    expect(await post('imitation')).toEqual({ ...failed, status: 500 })
  })
