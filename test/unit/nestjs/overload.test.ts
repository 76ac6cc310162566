/** Load shedding and latency of Nest requests, in virtual time. */

import { concat, NEVER, Subject } from 'rxjs'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { defineService, type ShoalNode, stream } from '../../../src/index.ts'
import { ShoalClient, ShoalServer } from '../../../src/nestjs/index.ts'
import type { NodeStats } from '../../../src/node/diagnostics/node-stats.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { itInFullSuite } from '../../support/suite-size.ts'

let net: TestNetwork
let node: ShoalNode
let web: ShoalNode
let client: ShoalClient
let freeAt: number

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 0.5, seed: 1 })
  node = await net.node()
  web = await net.node()
  node.on('fault', () => {})
  client = new ShoalClient({ node: web, call: { timeout: 2_000 } })
  freeAt = 0
})
afterEach(() => net.close())

/** A database that answers 20 queries per second. */
async function query(): Promise<string> {
  freeAt = Math.max(net.now(), freeAt) + 50
  await net.sleep(freeAt - net.now())
  return 'Ada'
}

async function serve(handler: () => unknown, extras = {}): Promise<void> {
  const server = new ShoalServer({ node })
  server.addHandler('users.get', async () => handler(), false, extras)
  await net.run(new Promise((resolve) => server.listen(resolve)))
  await net.settled()
}

/** Sends twice the capacity for 10 s, and counts the answers to the second half. The database can serve 100 of them. */
async function overload(): Promise<number> {
  let answered = 0
  for (let i = 0; i < 400; i++) {
    client.send('users.get', i).subscribe({ next: () => (answered += Number(i >= 200)), error: () => {} })
    await net.advance(25)
  }
  await net.advance(2_000)
  return answered
}

const shedCount = () => node.inspect().rpc.handlers.shedByService['users']

it.each([
  ['a value', query],
  ['an Observable that stays open', () => concat(query(), NEVER)],
])('an overloaded handler that returns %s keeps answering', async (_kind, handler) => {
  await serve(handler)
  expect(await overload()).toBeGreaterThan(70)
})

itInFullSuite('a handler with loadShedding: false is not shed', async () => {
  await serve(query, { loadShedding: false })
  await overload()
  expect(shedCount()).toBe(0)
})

itInFullSuite('an ordinary stream is not shed', async () => {
  await node.provide(defineService('users', { version: '1.0.0' }, { get: stream<[number], string>() }), {
    async *get() {
      yield await query()
    },
  })
  await net.settled()
  await overload()
  expect(freeAt).toBeGreaterThan(net.now())
  expect(shedCount()).toBe(0)
})

it('bursts of subscribers that wait for irregular updates are not shed', async () => {
  const updates = new Subject<number>()
  await serve(() => updates)
  const patient = new ShoalClient({ node: web })
  for (const seconds of [1, 1, 2, 1, 3, 2, 5, 6, 6]) {
    for (let i = 0; i < (seconds === 6 ? 300 : seconds * 5); i++)
      patient.send('users.get', i).subscribe({ error: () => {} })
    await net.advance(seconds * 1_000)
    updates.next(seconds)
  }
  expect(shedCount()).toBe(0)
})

it.each([
  { kind: 'a quick request', ms: 50, isOpen: false },
  { kind: 'a slow request', ms: 1_500, isOpen: false },
  { kind: 'no Observable that stays open', ms: 50, isOpen: true },
])('the stats and the service map show the latency of $kind', async ({ ms, isOpen }) => {
  const answer = () => net.sleep(ms).then(() => 'Ada')
  await serve(() => (isOpen ? concat(answer(), NEVER) : answer()))
  const report = web.streamCb(NODE_MODULE, 'figures', [5_000, { traffic: true }], { nodes: [node.name] }).next()
  await net.advance(100)
  client.send('users.get', 1).subscribe({ error: () => {} })
  const { p50Ms, traffic } = (await net.run(report)).value as NodeStats
  expect((p50Ms ?? 0) / ms).toBeCloseTo(isOpen ? 0 : 1, 0)
  expect(traffic?.served[0]?.latency.sumMs).toBeCloseTo(isOpen ? 0 : ms, -1)
})
