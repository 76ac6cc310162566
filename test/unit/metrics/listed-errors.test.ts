/** Tests that the metrics and stats of a node distinguish the errors that a contract lists from failures. */

import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import type { NodeStats } from '../../../src/node/diagnostics/node-stats.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { parseMetrics } from '../../support/observability/prometheus.ts'

const Lots = defineService(
  'lots',
  { version: '1.0.0', errors: { TOO_LOW: z.unknown(), SOLD: z.unknown() } },
  { bid: method<[code: string]>(), bids: stream<[], number>() },
)
const [SERVED, CALLED] = ['server', 'client'].map((side) => `rpc_${side}_call_duration_seconds_count`) as [
  string,
  string,
]
const ATTEMPTS = 'shoal_rpc_client_attempts_total'

let net: TestNetwork
let web: ShoalNode
let api: ShoalNode
beforeEach(async () => {
  net = createTestNetwork()
  web = await net.node({ name: 'web' })
  api = await net.node({ name: 'api' })
  await net.run(
    api.provide(Lots, {
      bid(code) {
        if (code === 'TOO_LOW') throw Lots.errors.TOO_LOW(10)
        if (code.startsWith('CHANGED')) throw Object.assign(Lots.errors.TOO_LOW(10), { code })
        if (code !== 'OK') throw Object.assign(new Error('refused'), { code })
      },
      async *bids() {
        yield 1
        throw Lots.errors.SOLD(1)
      },
    }),
  )
  await net.settled()
  for (const node of [web, api]) node.metrics()
})
afterEach(() => net.close())

async function bid(from: ShoalNode, ...codes: string[]): Promise<void> {
  await net.run(Promise.allSettled(codes.map((code) => from.stub(Lots).bid(code))))
}

/** Returns the counts of a method by status code and listed error. */
function counts(node: ShoalNode, metric: string, name = 'lots/bid'): Record<string, number> {
  const samples = (parseMetrics(node.metrics()).get(metric) ?? []).filter(({ labels }) => labels['rpc_method'] === name)
  return Object.fromEntries(
    samples.map(({ labels, value }) => [
      `${labels['rpc_status_code']} ${labels['shoal_listed_error'] ?? ''}`.trim(),
      value,
    ]),
  )
}

it.each(['remote', 'local'])(
  'labels the listed errors of %s calls with their code, and no other errors',
  async (kind) => {
    const caller = kind === 'local' ? api : web
    await bid(caller, 'OK', 'TOO_LOW', 'TOO_LOW', 'ENOSPC', 'toString', 'EPIPE')
    const expected = { OK: 1, 'REMOTE TOO_LOW': 2, REMOTE: 3 }
    expect([counts(api, SERVED), counts(caller, CALLED), counts(caller, ATTEMPTS)]).toEqual([
      expected,
      expected,
      expected,
    ])
  },
)

it('treats any error with a listed code as listed, on both nodes and in the stats for top, ui and doctor', async () => {
  await bid(web, 'SOLD', 'TOO_LOW', 'ENOSPC')
  const expected = { 'REMOTE SOLD': 1, 'REMOTE TOO_LOW': 1, REMOTE: 1 }
  expect([counts(api, SERVED), counts(web, CALLED)]).toEqual([expected, expected])
  await net.advance(5_000)
  const recent = (await net.run(web.call(NODE_MODULE, 'recent', [], { nodes: ['api'] }))) as NodeStats[]
  const total = (name: 'callsPerSecond' | 'failedPerSecond') => recent.reduce((sum, each) => sum + (each[name] ?? 0), 0)
  expect(total('failedPerSecond') / total('callsPerSecond')).toBeCloseTo(1 / 3, 1)
  expect(await net.run(web.call(NODE_MODULE, 'report', [], { nodes: ['api'] }))).toMatchObject({
    served: [{ count: 1 }],
  })
})

it('labels a listed error that ends a stream', async () => {
  const read = async (): Promise<void> => {
    for await (const item of web.stub(Lots).bids()) expect(item).toBe(1)
  }
  await expect(net.run(read())).rejects.toMatchObject({ remote: { code: 'SOLD' } })
  expect([counts(api, SERVED, 'lots/bids'), counts(web, CALLED, 'lots/bids')]).toEqual(
    Array(2).fill({ 'REMOTE SOLD': 1 }),
  )
})

it('labels a listed error that a handler passes on from a nested call', async () => {
  await net.run(web.provide('shop', { buy: () => web.stub(Lots).bid('TOO_LOW') }))
  await net.run(web.callCb('shop', 'buy', []).catch(() => {}))
  expect(counts(web, SERVED, 'shop/buy')).toEqual({ 'REMOTE TOO_LOW': 1 })
})

it('labels a listed error only on the callee if the caller does not use the contract', async () => {
  await net.run(web.callCb('lots', 'bid', ['TOO_LOW']).catch(() => {}))
  expect([counts(api, SERVED), counts(web, CALLED)]).toEqual([{ 'REMOTE TOO_LOW': 1 }, { REMOTE: 1 }])
})

it('reports at most 20 listed codes of a method by name', async () => {
  await bid(web, ...Array.from({ length: 30 }, (_, at) => `CHANGED_${at}`))
  expect(Object.keys(counts(api, SERVED))).toHaveLength(21)
  expect(counts(api, SERVED)['REMOTE _OTHER']).toBe(10)
})
