/** Injects faults into real nodes in virtual time, and checks with `promtool` which of the shipped alerts fire. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method, RpcError, type ShoalNode } from '../../src/index.ts'
import { type KeyedStore, memoryStore } from '../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../src/testing/index.ts'
import { isPromtoolMissing, Scrapes } from '../support/observability/fired-alerts.ts'
import {
  bidOnEveryLot,
  type LotsOptions,
  provideLots,
  watchWithGateway,
  watchWithStub,
} from '../support/observability/live-viewers.ts'

const contractOf = (input: z.ZodType) =>
  defineService(
    'payments',
    { version: '1.0.0', errors: { DECLINED: z.string() } },
    { charge: method({ input, output: z.unknown(), timeout: 2_000 }) },
  )
const Payments = contractOf(z.number())
const ERROR_RATE = 'ShoalHighErrorRate payments/charge'
const NODE_FAILS = 'ShoalCallsFail payments/charge'
const FEEDS_FAIL = ['ShoalCallsFail lots/watch', 'ShoalHighErrorRate lots/watch']
const VIEWERS = [
  ['a stub', watchWithStub],
  ['the shared feeds of a gateway', watchWithGateway],
] as const
const logger = { debug() {}, info() {}, warn() {}, error() {} }

const succeed = () => net.sleep(20)
const fail = () => Promise.reject(new Error('the database is down'))
const refuse = () => Promise.reject(new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' }))
const hang = () => new Promise(() => {})
const decline = () => Promise.reject(Payments.errors.DECLINED('no funds'))

let net: TestNetwork
let web: ShoalNode
let scrapes: Scrapes
let store: KeyedStore

async function startProvider(charge: () => unknown = succeed, contract = Payments): Promise<ShoalNode> {
  const node = await net.node({ logger })
  node.metrics()
  await net.run(node.provide(contract, { charge }))
  return node
}

async function startLots(options?: LotsOptions): Promise<ShoalNode> {
  const node = await net.node({ logger })
  node.metrics()
  await net.settled()
  await net.run(provideLots(node, store, options))
  await net.settled()
  return node
}

const noRequest = async (): Promise<void> => {}
const charge = (): Promise<unknown> => web.stub(Payments).charge(5)

function chargeAndCancel(): Promise<unknown> {
  const controller = new AbortController()
  void net.sleep(500).then(() => controller.abort())
  return web.stub(Payments, { signal: controller.signal }).charge(5)
}

/** Sends a request every 3 s for 8 minutes, and returns the alerts that fired. */
async function alertsOf(request = charge, eachMinute?: () => Promise<void>): Promise<string[]> {
  let isRunning = true
  const load = async (): Promise<void> => {
    for (; isRunning; await net.sleep(3_000)) request().catch(() => {})
  }
  const loaded = load()
  for (let minute = 0; minute < 8; minute++) {
    const end = net.now() + 60_000
    await eachMinute?.()
    await net.advance(end - net.now())
    scrapes.add(net.nodes())
  }
  isRunning = false
  await net.run(loaded)
  return scrapes.firedAlerts()
}

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  web = await net.node({ name: 'web', logger })
  store = memoryStore()
  scrapes = new Scrapes()
  scrapes.add([web])
})
afterEach(() => net.close())

describe.skipIf(isPromtoolMissing)('an alert fires', () => {
  it.each([
    ['throws', fail],
    ['refuses', refuse],
    ['hangs', hang],
    ['is slower than its timeout', () => net.sleep(8_000)],
  ])('when a handler %s', async (_, handler) => {
    await startProvider(handler)
    expect(await alertsOf()).toContain(ERROR_RATE)
  })

  it('when a handler throws between typed errors', async () => {
    let calls = 0
    await startProvider(() => (calls++ % 3 === 0 ? fail() : decline()))
    expect(await alertsOf()).toContain(ERROR_RATE)
  })

  it('when a handler begins to hang and its callers cancel', async () => {
    let handler: () => unknown = succeed
    await startProvider(() => handler())
    await net.settled()
    for (let minute = 0; minute < 8; minute++) {
      await Promise.all([net.advance(60_000), ...Array.from({ length: minute < 5 ? 60 : 1 }, charge)])
      scrapes.add(net.nodes())
    }
    handler = hang
    expect(await alertsOf(chargeAndCancel)).toContain('ShoalCallsCancelled payments/charge')
  })

  it('when one of three instances throws', async () => {
    for (const handler of [succeed, succeed, fail]) await startProvider(handler)
    expect(await alertsOf()).toContain(NODE_FAILS)
  })

  it('when a service has never had an instance', async () => {
    expect(await alertsOf()).toEqual(['ShoalHighErrorRate _OTHER'])
  })

  it('when the only instance has crashed', async () => {
    const provider = await startProvider()
    await net.run(charge())
    net.crash(provider)
    expect(await alertsOf()).toEqual(expect.arrayContaining([ERROR_RATE, 'ShoalServiceGone']))
  })

  it('when a method is missing', async () => {
    await startProvider()
    expect(await alertsOf(() => web.callCb('payments', 'refund', []))).toContain('ShoalHighErrorRate _OTHER')
  })

  it('when a schema has changed', async () => {
    await startProvider(succeed, contractOf(z.string()))
    expect(await alertsOf()).toContain(ERROR_RATE)
  })

  it('when one-way calls do not match the schema', async () => {
    await startProvider()
    const alerts = await alertsOf(() => web.callCb('payments', 'charge', ['5'], { oneWay: true }))
    expect(alerts).toEqual([NODE_FAILS, 'ShoalOneWayCallsLost'])
  })

  it('when a provider crashes every minute, although it runs at every scrape', async () => {
    let provider = await startProvider()
    const crash = async (): Promise<void> => {
      net.crash(provider)
      await net.advance(15_000)
      provider = await startProvider()
    }
    expect(await alertsOf(charge, crash)).toContain(ERROR_RATE)
  })

  it('when the link to the only instance is cut', async () => {
    const provider = await startProvider()
    await net.node({ logger })
    await net.settled()
    net.cut(web, provider)
    expect(await alertsOf()).toEqual(expect.arrayContaining([ERROR_RATE, 'ShoalPeerUnreachable']))
  })

  it('when the link to one of two instances is cut, although calls succeed', async () => {
    const [provider] = [await startProvider(), await startProvider()]
    await net.settled()
    net.cut(web, provider)
    expect(await alertsOf()).toEqual(['ShoalPeerUnreachable'])
  })

  it('when an idle node is partitioned', async () => {
    net.partition([web], [await startProvider(), await startProvider()])
    expect(await alertsOf(noRequest)).toContain('ShoalNodeAlone')
  })

  it.each([
    ['throws', fail],
    ['hangs', hang],
  ])('when a consumer %s', async (_, handler) => {
    const worker = await startProvider()
    await net.run(worker.subscribe('order.placed', handler, { group: 'mail' }))
    expect(await alertsOf(() => web.publish('order.placed', 1))).toContain('ShoalEventHandlersFail')
  })

  it.each(VIEWERS)('when viewers with %s watch a method whose affinity key is wrong', async (_, watch) => {
    for (let count = 0; count < 2; count++) await startLots({ keyPrefix: 'other:' })
    watch(web)
    expect(await alertsOf(noRequest)).toEqual(FEEDS_FAIL)
  })

  it.each(VIEWERS)('when viewers with %s watch an instance whose health check flaps', async (_, watch) => {
    await startLots()
    await startLots({ isHealthy: () => net.now() % 60_000 < 30_000 })
    watch(web)
    expect(await alertsOf(noRequest)).toEqual(FEEDS_FAIL)
  })

  it('when `authorize` denies the events of a consumer group', async () => {
    const worker = await net.node({ logger, authorize: () => false })
    await net.run(worker.subscribe('order.placed', succeed, { group: 'mail', retries: 3 }))
    scrapes.add(net.nodes())
    expect(await alertsOf(() => web.publish('order.placed', 1))).toContain('ShoalGroupBehind')
  })
})

describe.skipIf(isPromtoolMissing)('no alert fires', () => {
  it('during a rolling deploy that replaces a node every minute', async () => {
    const start = async (): Promise<ShoalNode> => {
      const node = await startProvider(() => net.sleep(1_500))
      await net.run(node.subscribe('order.placed', succeed, { group: 'mail' }))
      return node
    }
    const providers = [await start(), await start()]
    const replace = async (): Promise<void> => {
      await net.run(async () => providers.shift()?.shutdown())
      await net.advance(10_000)
      providers.push(await start())
    }
    const request = () =>
      Promise.all([charge(), web.callCb('payments', 'charge', [5], { oneWay: true }), web.publish('order.placed', 1)])
    expect(await alertsOf(request, replace)).toEqual([])
  })

  it.each(VIEWERS)('during a rolling deploy while viewers with %s watch keyed state', async (_, watch) => {
    const providers = [await startLots(), await startLots(), await startLots()]
    watch(web)
    const replace = async (): Promise<void> => {
      providers.push(await startLots())
      await net.advance(10_000)
      await net.run(async () => providers.shift()?.shutdown())
    }
    expect(await alertsOf(() => bidOnEveryLot(web), replace)).toEqual([])
    expect(web.metrics()).toMatch(/rpc_method="lots\/watch",rpc_status_code="REMOTE"/)
  })

  it('for typed errors, with or without the contract at the caller', async () => {
    await startProvider(decline)
    expect(await alertsOf(() => Promise.all([charge(), web.callCb('payments', 'charge', [5])]))).toEqual([])
  })

  it('for a method that is always cancelled', async () => {
    await startProvider(() => net.sleep(1_000))
    expect(await alertsOf(chargeAndCancel)).toEqual([])
  })
})
