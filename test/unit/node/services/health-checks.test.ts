/** When health checks run, and when their results delist an instance. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { defineService, type HealthCheckOptions, method, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
let node: ShoalNode
let answer: () => unknown
let checkedAt: number[]
let running: { now: number; most: number }

beforeEach(async () => {
  net = createTestNetwork()
  node = await net.node()
  node.on('fault', () => {})
  answer = () => false
  checkedAt = []
  running = { now: 0, most: 0 }
})
afterEach(() => net.close())

function provide(options: Partial<HealthCheckOptions> = {}) {
  const startedAt = net.now()
  const check = async (): Promise<unknown> => {
    checkedAt.push((net.now() - startedAt) / 1_000)
    running.most = Math.max(running.most, ++running.now)
    try {
      return await answer()
    } finally {
      running.now--
    }
  }
  return node.provide('stock', { count: () => 1 }, { healthCheck: { check, ...options } })
}

it('delists a new instance at its first failure, and checks it every second until it passes', async () => {
  const registration = await provide()
  await net.advance(1_500)
  expect([registration.status, node.health().ready]).toEqual(['failed', false])
  await net.advance(2_000)
  answer = () => true
  await net.advance(1_000)
  expect(registration.status).toBe('running')
  await net.advance(10_000)
  expect(checkedAt).toEqual([1, 2, 3, 4, 14])
})

it('allows three failures after a check has passed, and only one after a resume', async () => {
  answer = () => true
  const registration = await provide()
  await net.advance(1_500)
  answer = () => false
  await net.advance(20_000)
  expect(registration.status).toBe('running')
  await net.run(registration.pause())
  await net.run(registration.resume())
  await net.advance(1_500)
  expect(registration.status).toBe('failed')
})

it('follows an explicit number of failures from the first check on', async () => {
  const registration = await provide({ failures: 3 })
  await net.advance(20_500)
  expect(registration.status).toBe('running')
  await net.advance(10_000)
  expect([registration.status, checkedAt]).toEqual(['failed', [1, 11, 21]])
})

it.each([3_000, 8_000])('runs one check of a new instance at a time if each takes %i ms', async (ms) => {
  answer = () => net.sleep(ms).then(() => false)
  await provide()
  await net.advance(120_000)
  expect(running.most).toBe(1)
  expect(checkedAt.slice(0, 2)).toEqual([1, 2 + ms / 1_000])
})

it('runs no further check after the service has stopped', async () => {
  answer = () => net.sleep(500).then(() => false)
  const registration = await provide()
  await net.advance(1_200)
  await net.run(registration.stop())
  await net.advance(30_000)
  expect(checkedAt).toEqual([1])
})

it.each([
  ['a new instance', 0],
  ['an instance that has passed', 5_000],
])('lists %s within three intervals of a repair, although earlier checks still hang', async (_kind, healthyMs) => {
  answer = () => true
  const registration = await provide()
  await net.advance(healthyMs)
  for (const outageMs of [200_000, 487_000, 913_000]) {
    answer = () => new Promise(() => {})
    await net.advance(outageMs)
    expect(registration.status).toBe('failed')
    answer = () => true
    await net.until(() => registration.status === 'running', { timeout: 30_000 })
  }
})

it('checks a new instance every second until it has enough successes', async () => {
  const registration = await provide({ successes: 3 })
  await net.advance(1_500)
  answer = () => true
  await net.advance(3_000)
  expect(registration.status).toBe('running')
  answer = () => false
  await net.advance(20_000)
  expect([registration.status, checkedAt]).toEqual(['running', [1, 2, 3, 4, 14, 24]])
})

it('repeats only the first hung check of a new instance before a long interval has passed', async () => {
  answer = () => new Promise(() => {})
  const registration = await provide({ interval: 120_000 })
  await net.advance(60_000)
  answer = () => true
  await net.advance(150_000)
  expect([registration.status, checkedAt.map(Math.round)]).toEqual(['running', [1, 11, 131]])
})

it('recommends failures: 3 only in the fault of an early delisting', async () => {
  const messages: string[] = []
  node.on('fault', ({ message }) => messages.push(message))
  answer = () => checkedAt.length === 2
  await provide()
  await net.advance(40_000)
  expect(messages.map((message) => message.includes('failures: 3'))).toEqual([true, false])
})

const Stock = defineService('stock', { version: '1.0.0' }, { count: method<[], number>() })
const NO_DATABASE = Object.assign(new Error('no database'), { code: 'NO_DATABASE' })
const count = (): Promise<number> => (answer() ? Promise.resolve(1) : Promise.reject(NO_DATABASE))

it.each<[string, () => Promise<unknown>]>([
  ['a stub', () => node.stub(Stock).count()],
  ['a stub for its own node', () => node.stub(Stock, { nodes: [node.name] }).count()],
  ['a stub with a key', () => node.stub(Stock, { key: 'a' }).count()],
  ['a stub with round-robin', () => node.stub(Stock, { policy: 'round-robin' }).count()],
  ['a stub after waiting for it', () => node.waitForServices([Stock]).then(() => node.stub(Stock).count())],
])('lists an instance again whose check calls it through %s', async (_route, healthCheck) => {
  const registration = await node.provide(Stock, { count }, { healthCheck })
  for (const recoveryMs of [1_100, 10_100]) {
    answer = () => false
    await net.advance(60_000)
    expect(registration.status).toBe('failed')
    answer = () => true
    await net.until(() => registration.status === 'running', { timeout: recoveryMs })
  }
})

it('refuses other local callers while the check of a delisted instance runs', async () => {
  await provide()
  await net.advance(1_500)
  answer = () => net.sleep(4_000)
  await net.advance(1_000)
  const call = node.stub(Stock, { nodes: [node.name], retries: 0, timeout: 500 }).count()
  await expect(net.run(call)).rejects.toMatchObject({ executed: 'no' })
  expect(running.now).toBe(1)
})

it('refuses the calls of a background loop that an earlier check has started', async () => {
  const statuses = new Set<string>()
  let polling: Promise<void> | undefined
  const poll = async (): Promise<void> => {
    const stock = node.stub(Stock, { retries: 0, timeout: 100 })
    for (let calls = 0; calls < 60; calls++) await Promise.allSettled([stock.count(), net.sleep(1_000)])
  }
  const healthCheck = async (): Promise<unknown> => {
    if (answer()) polling ??= poll()
    await net.sleep(2_000)
    return answer()
  }
  const registration = await node.provide(
    Stock,
    { count: (): number => statuses.add(registration.status).size },
    { healthCheck },
  )
  await net.until(() => registration.status === 'failed')
  answer = () => true
  await net.until(() => registration.status === 'running')
  statuses.clear()
  answer = () => false
  await net.advance(45_000)
  await net.run(registration.pause())
  await net.run(Promise.resolve(polling))
  expect([...statuses]).toEqual(['running'])
})

it.each([11_000, 14_500, 20_000])(
  'lists an instance a second after its first check has warmed it up in %d ms, although the repeat still hangs',
  async (warmUpMs) => {
    answer = async () => {
      await net.sleep(warmUpMs)
      answer = () => true
    }
    const registration = await provide({ interval: 30_000 })
    await net.advance(warmUpMs + 2_100)
    expect(registration.status).toBe('running')
  },
)

it('keeps the node unready until the first check has passed, although the service takes calls', async () => {
  answer = () => net.sleep(2_000)
  const registration = await provide()
  expect(await net.run(node.callCb('stock', 'count', []))).toBe(1)
  await net.advance(2_500)
  expect(registration.status).toBe('running')
  expect(node.health()).toMatchObject({ ready: false, services: { stock: { status: 'starting' } } })
  await net.advance(1_000)
  expect(node.health()).toMatchObject({ ready: true, services: { stock: { status: 'running' } } })
})

it('never makes the node ready if the first check hangs', async () => {
  answer = () => new Promise(() => {})
  await provide()
  await expect(net.until(() => node.health().ready, { timeout: 60_000 })).rejects.toMatchObject({
    code: 'WAIT_TIMEOUT',
  })
})

it('keeps the node ready through a pause and a resume', async () => {
  answer = () => true
  const registration = await provide()
  await net.until(() => node.health().ready)
  await net.run(registration.pause())
  await net.run(registration.resume())
  expect(node.health().ready).toBe(true)
})

it('does not delay readiness with an explicit number of failures, so that a first call can connect', async () => {
  await provide({ failures: 3 })
  expect(node.health().ready).toBe(true)
})

it('reports a service as running in the metrics before its first check', async () => {
  await provide()
  expect(node.metrics()).toMatch(/^shoal_service_running\{.*"stock".*\} 1$/m)
})

it.each([
  ['a Response with status 500', 'failed', new Response(null, { status: 500 })],
  ['a response of node:http or undici with status 503', 'failed', { statusCode: 503, headers: {} }],
  ['a response of axios with status 502', 'failed', { status: 502, headers: {}, data: '' }],
  ['a Response with status 200', 'running', new Response(null)],
  ['a Response with status 404', 'running', new Response(null, { status: 404 })],
  ['a row with the status 900', 'running', { id: 1, status: 900 }],
  ['null', 'running', null],
])('a check that returns %s leaves the instance %s', async (_result, status, result) => {
  answer = () => result
  const registration = await provide()
  await net.advance(1_500)
  expect(registration.status).toBe(status)
  if (status === 'failed') expect(registration.reason()).toMatch(/returned a response with the status 50\d/)
})
