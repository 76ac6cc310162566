/** Tests when the end of a feed counts as a failed call in `doctor`, the log and the metrics. Virtual time. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import type { ShoalNode } from '../../../../src/index.ts'
import { type KeyedStore, memoryStore } from '../../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { probe } from '../../../sim/diagnostics/incident-tools.ts'
import {
  bidOnEveryLot,
  type LotsOptions,
  provideLots,
  watchWithGateway,
  watchWithStub,
} from '../../../support/observability/live-viewers.ts'

const MOVED = "a key of 'lots' is leaving this node, so watch it again"

let net: TestNetwork
let web: ShoalNode
let store: KeyedStore
let warnings: string[]

async function startNode(name: string): Promise<ShoalNode> {
  const record = (...args: unknown[]): void => void warnings.push(`${name}: ${JSON.stringify(args)}`)
  const node = await net.node({ name, logger: { debug() {}, info() {}, warn: record, error: record } })
  node.metrics()
  return node
}

async function startLots(name: string, options?: LotsOptions): Promise<ShoalNode> {
  const node = await startNode(name)
  await net.settled()
  await net.run(provideLots(node, store, options))
  await net.advance(3_000)
  return node
}

/** Returns the failures of the check `calls`. */
async function doctorFailures(): Promise<string[]> {
  const probes = await net.run(Promise.all(net.nodes().map((node) => probe(net, web, node))))
  return diagnose(probes, 'test', web.getInstances('lots'))
    .filter(({ check, ok }) => check === 'calls' && !ok)
    .map(({ text }) => text)
}

/** Returns the number of feeds that a node has counted as failed, and as ended with a typed error. */
function endedFeeds(node: ShoalNode): { failed: number; typed: number } {
  const counts = { failed: 0, typed: 0 }
  for (const line of node.metrics().split('\n'))
    if (/^rpc_\w+_call_duration_seconds_count.*"lots\/watch".*"REMOTE"/.test(line))
      counts[line.includes('shoal_listed_error="UNAVAILABLE"') ? 'typed' : 'failed'] += Number(line.split(' ').at(-1))
  return counts
}

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  store = memoryStore()
  warnings = []
  web = await startNode('web')
})
afterEach(() => net.close())

it.each([
  ['its key moves to a new instance', () => startLots('lots-3')],
  ['its service drains', (node: ShoalNode) => net.run(node.shutdown())],
])('a feed is no failed call on the provider or the caller if %s', async (_, move) => {
  const providers = [await startLots('lots-1'), await startLots('lots-2')] as const
  const errors = watchWithStub(web)
  await net.advance(1_000)
  await move(providers[0])
  await net.advance(3_000)

  expect(errors).not.toEqual([])
  for (const error of errors)
    expect(error).toMatchObject({ code: 'REMOTE', remote: { name: 'RpcError', code: 'UNAVAILABLE', message: MOVED } })
  expect(await doctorFailures()).toEqual([])
  expect(warnings).toEqual([])
  expect(endedFeeds(web)).toEqual({ failed: 0, typed: errors.length })
  const [first, second] = [endedFeeds(providers[0]), endedFeeds(providers[1])]
  expect([first.failed + second.failed, first.typed + second.typed]).toEqual([0, errors.length])
})

it('a gateway repeats a shared feed whose key has moved, and neither counts nor logs a failed call', async () => {
  await startLots('lots-1')
  const viewers = watchWithGateway(web)
  await net.advance(1_000)
  await startLots('lots-2')
  await net.run(bidOnEveryLot(web))
  await net.advance(1_000).then(() => nextTurn())

  await expect.poll(() => viewers.filter(({ text }) => !text.endsWith('data: 1\n\n'))).toEqual([])
  expect(endedFeeds(web).typed).toBeGreaterThan(0)
  expect(endedFeeds(web).failed).toBe(0)
  expect(warnings).toEqual([])
  expect(await doctorFailures()).toEqual([])
})

it('a gateway logs nothing when the key of an unshared feed moves', async () => {
  await startLots('lots-1')
  const viewers = watchWithGateway(web, 'own-feed')
  await net.advance(1_000).then(() => nextTurn())
  await startLots('lots-2')

  await expect.poll(() => viewers.some(({ text }) => text.includes('event: error'))).toBe(true)
  expect(warnings).toEqual([])
})

it('a feed that began on the wrong node is a failed call, and names the affinity key', async () => {
  const provider = await startLots('lots-1', { keyPrefix: 'other:' })
  await startLots('lots-2', { keyPrefix: 'other:' })
  watchWithStub(web)
  await net.advance(10_000)

  expect(await doctorFailures()).toContainEqual(expect.stringContaining('give the method an affinity key'))
  for (const node of [web, provider]) {
    expect(endedFeeds(node).failed).toBeGreaterThan(0)
    expect(endedFeeds(node).typed).toBe(0)
  }
})

it.each([
  { seconds: 280, isFailure: true },
  { seconds: 300, isFailure: false },
])('a key that leaves a node again after $seconds s is a failed call: $isFailure', async ({ seconds, isFailure }) => {
  const provider = await startLots('lots-1')
  const errors = watchWithStub(web)
  await net.advance(1_000)
  const other = await startLots('lots-2')
  const moved = errors.length
  await net.run(other.shutdown())
  await net.advance(seconds * 1_000)
  await startLots('lots-2')

  expect(moved).toBeGreaterThan(0)
  expect(errors.at(-1)?.message).toContain(isFailure ? 'keeps moving, so watch it again' : MOVED)
  expect(endedFeeds(provider)).toEqual(isFailure ? { failed: moved, typed: moved } : { failed: 0, typed: 2 * moved })
  expect(endedFeeds(web).failed).toBe(isFailure ? moved : 0)
})

it('doctor fails while the health check of an instance flaps', async () => {
  let isHealthy = true
  await startLots('lots-1')
  await startLots('lots-2', { isHealthy: () => isHealthy })
  watchWithStub(web)
  for (let change = 0; change < 10; change++) {
    await net.advance(5_000)
    isHealthy = !isHealthy
  }
  await net.advance(5_000)
  expect(await doctorFailures()).toContainEqual(expect.stringContaining('restarts or fails its health check'))
})

it('the feeds of a flapping instance are failed calls even if no key is watched for long', async () => {
  let isHealthy = true
  await startLots('lots-1')
  await startLots('lots-2', { isHealthy: () => isHealthy })
  for (let change = 0; change < 10; change++) {
    const viewers = new AbortController()
    for (let index = 0; index < 10; index++) {
      const id = `order-${change}-${index}`
      const feed = web.streamCb('lots', 'watch', [{ id }], { key: id, signal: viewers.signal })
      void (async () => {
        for await (const _ of feed);
      })().catch(() => {})
    }
    await net.advance(500)
    isHealthy = !isHealthy
    await net.advance(5_000)
    viewers.abort()
  }
  expect(await doctorFailures()).toContainEqual(expect.stringContaining('restarts or fails its health check'))
})

it('a feed that has moved does not hide the other failures of its service', async () => {
  await startLots('lots-1', { bid: () => Promise.reject(new Error('the database is down')) })
  const errors = watchWithStub(web)
  for (let round = 0; round < 3; round++) await net.run(bidOnEveryLot(web))
  await startLots('lots-2')

  expect(errors.at(-1)?.message).toContain(MOVED)
  expect(await doctorFailures()).toContainEqual(expect.stringContaining('the database is down'))
})
