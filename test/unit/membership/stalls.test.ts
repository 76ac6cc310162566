/** A stall is reported afterwards, and does not make timeouts expire that the process had no chance to meet. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import { seededRandom } from '../../../src/base/random.ts'
import { isShoalError, type ShoalNode } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

let pace: VirtualTime
let network: MemoryNetwork
const hosts = new Map<string, MemoryHost>()
/** The total time for which the node has been stalled. */
let lostMs: number
/** The part of `lostMs` that the event loop spent waiting for events. */
let sleptMs: number
let node: ShoalNode
let faults: Error[]

function start(name: string, ip: string, clock: Clock = pace.clock): Promise<ShoalNode> {
  const host = new MemoryHost(network, hosts, ip)
  const runtime = {
    clock,
    random: seededRandom(1),
    sockets: host,
    loopIdleMs: () => pace.clock.monotonicMs() + sleptMs,
  }
  const options = { name, cluster: 'test', bind: `${ip}:7946`, rpc: { advertise: ip }, seeds: ['10.0.0.1:7946'] }
  return startNode(options, runtime)
}

beforeEach(async () => {
  pace = new VirtualTime()
  network = new MemoryNetwork(pace.clock, new SimulatedLinks({ latencyMs: 0, jitterMs: 0, loss: 0 }, seededRandom(1)))
  lostMs = 0
  sleptMs = 0
  node = await start('a', '10.0.0.1', { ...pace.clock, monotonicMs: () => pace.clock.monotonicMs() + lostMs })
  faults = []
  node.on('fault', (error) => faults.push(error))
})
afterEach(() => node.close())

async function run(work: Promise<void>): Promise<void> {
  let isOver = false
  void work.finally(() => {
    isOver = true
  })
  while (!isOver) await pace.advance(50)
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => void pace.clock.setTimeout(resolve, ms))

it('a stall is reported with its duration and the last call that started before it', async () => {
  const compute = (ms: number): void => {
    lostMs += ms
  }
  await node.provide('reports', { compute })
  await node.callCb('reports', 'compute', [900])
  await pace.advance(5_000)
  expect(faults).toEqual([])
  await node.callCb('reports', 'compute', [9_000])
  await pace.advance(5_000)
  const message =
    'the event loop was blocked for 9000 ms; the last call that it started was reports.compute, which may be unrelated'
  expect(faults).toMatchObject([{ code: 'STALLED', message }])
})

it.each([
  ['while the event loop is idle', 20_000, 20_000],
  ['while code is running', 8 * 3_600_000, 0],
])('a sleep of the machine that begins %s is not blamed on the last call', async (_when, ms, idleMs) => {
  await node.provide('reports', { list: () => [] })
  await node.callCb('reports', 'list', [])
  lostMs += ms
  sleptMs += idleMs
  await pace.advance(5_000)
  const message = expect.stringContaining('the machine probably slept')
  expect(faults).toMatchObject([{ code: 'STALLED', reason: 'suspended', message }])
  expect(faults[0]?.message).not.toContain('reports.list')
  lostMs += 9_000
  await pace.advance(5_000)
  expect(faults[1]?.message).toContain('the last call that it started was reports.list')
})

it('a pause of 2 s is always reported, because the gossip timer is due at least once a second', async () => {
  await using net = createTestNetwork()
  const [paused] = [await net.node(), await net.node()]
  let stalls = 0
  paused.on('fault', (fault) => isShoalError(fault, 'STALLED') && stalls++)
  for (let pause = 0; pause < 10; pause++) {
    await net.advance(20_000 + 100 * pause)
    net.freeze(paused)
    await net.advance(2_000)
    net.thaw(paused)
  }
  await net.advance(1_000)
  expect(stalls).toBe(10)
})

it('a stall that begins right after the gossip timer has fired is reported too', async () => {
  let [ownLostMs, nextMs] = [0, 0]
  const setImmediate: Clock['setImmediate'] = (callback) => {
    ownLostMs += nextMs
    nextMs = 0
    return pace.clock.setImmediate(callback)
  }
  await node.close()
  const monotonicMs = (): number => pace.clock.monotonicMs() + ownLostMs
  node = await start('a', '10.0.0.1', { ...pace.clock, monotonicMs, setImmediate })
  node.on('fault', (error) => faults.push(error))
  await pace.advance(5_000)
  nextMs = 3_005
  await pace.advance(5_000)
  expect(faults).toMatchObject([{ code: 'STALLED', message: expect.stringContaining('was blocked for 3000 ms') }])
})

it('a health check does not time out because of a stall, but one that hangs does', async () => {
  let ms = 300
  const check = (): Promise<void> => sleep(ms)
  await node.provide('shop', {}, { healthCheck: { check, interval: 1_000, timeout: 250, delay: 0, failures: 1 } })
  await pace.advance(100)
  lostMs += 9_000
  await pace.advance(500)
  expect(faults).toEqual([])
  expect(node.health().services['shop']?.status).toBe('running')
  ms = 5_000
  await pace.advance(2_000)
  expect(node.health().services['shop']?.status).toBe('failed')
})

it('waitForServices does not time out because of a stall', async () => {
  const waiting = node.waitForServices(['late'], { timeout: 1_000 })
  lostMs += 9_000
  await pace.advance(1_100)
  const shop = await start('b', '10.0.0.2')
  await shop.provide('late', {})
  await pace.advance(500)
  await waiting
  await run(shop.close())
})

it('a handler is not reported as stuck because of a stall, but is reported if it keeps running', async () => {
  await node.provide('reports', { build: () => sleep(40_000) })
  const call = node.callCb('reports', 'build', [], { timeout: 100 }).catch(() => {})
  await pace.advance(200)
  await call
  lostMs += 20_000
  await pace.advance(10_500)
  expect(faults).toMatchObject([{ code: 'STALLED' }])
  await pace.advance(10_000)
  expect(faults).toMatchObject([{ code: 'STALLED' }, { code: 'SERVICE_FAILED' }])
})

it('events that are queued for a restarting subscriber do not expire during a stall', async () => {
  const subscribe = async (): Promise<{ shop: ShoalNode; got: unknown[] }> => {
    const shop = await start('b', '10.0.0.2')
    const got: unknown[] = []
    await shop.subscribe('order', (data) => void got.push(data), { group: 'mail', retries: 3 })
    await pace.advance(1_000)
    return { shop, got }
  }
  const before = await subscribe()
  await node.publish('order', 1)
  await pace.advance(100)
  expect(before.got).toEqual([1])
  await run(before.shop.leave())
  await run(before.shop.close())
  await node.publish('order', 2)
  await pace.advance(5_000)
  lostMs += 600_000
  await pace.advance(5_000)
  const after = await subscribe()
  await pace.advance(5_000)
  expect(after.got).toEqual([2])
  await run(after.shop.close())
})
