/** Which instances a broadcast calls, and which get a failed result without being called. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import {
  type CallOptions,
  defineService,
  method,
  type NodeOptions,
  type NodeResult,
  type ProvideOptions,
} from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const contract = (version: string, versions?: NodeOptions['versions']) =>
  defineService('cache', { version, versions }, { evict: method<[], void>() })
const Cache = contract('1.1.0')
const logger = { debug() {}, info() {}, warn() {}, error() {} }
const UNHEALTHY: ProvideOptions = { healthCheck: { check: () => false, interval: 100, failures: 1 } }

let net: TestNetwork
let called: string[]
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  called = []
})
afterEach(() => net.close())

async function provide(name: string, version = '1.1.0', options: ProvideOptions = {}) {
  const node = await net.node({ name, zone: name, logger })
  const registration = await net.run(node.provide(contract(version), { evict: () => void called.push(name) }, options))
  await net.advance(2_000)
  await net.settled()
  return { node, registration }
}

type Provider = Awaited<ReturnType<typeof provide>>

const drainAsOperator = ({ node }: Provider) => node.call('shoal.node', 'drain', [], { nodes: [node.name] })
const drainAsProvider = ({ registration }: Provider) => registration.drain()

async function outcomesOf(call: Promise<NodeResult[]>): Promise<Record<string, string>> {
  const results = await net.run(call)
  return Object.fromEntries(results.map((result) => [result.node, result.ok ? 'ok' : result.error.message]))
}

describe.each(['the same node', 'another node', 'a client', 'a client with via'])('a broadcast from %s', (kind) => {
  async function evict(version?: string, options?: ProvideOptions, change?: (instance: Provider) => Promise<unknown>) {
    const instance = await provide('cache', version, options)
    const { node } = instance
    if (change !== undefined) await net.run(change(instance))
    const caller = kind.includes('client')
      ? await net.client({ logger, ...(kind.includes('via') && { via: 'cache' }) })
      : kind === 'the same node'
        ? node
        : await net.node({ logger })
    await net.settled()
    return net.run(caller.stub(Cache, { all: true }).evict())
  }

  it('reaches an instance with weight 0', async () => {
    expect(await evict('1.1.0', { weight: 0 })).toMatchObject([{ node: 'cache', ok: true }])
    expect(called).toEqual(['cache'])
  })

  it.each<[string, string, ProvideOptions, string]>([
    ['a paused', '1.1.0', { paused: true }, 'is paused'],
    ['a failed', '1.1.0', UNHEALTHY, 'has failed a health check'],
    ['an older', '1.0.0', {}, "older version; set versions: 'major'"],
    ['an older and weightless', '1.0.0', { weight: 0 }, 'older version'],
  ])('gives %s instance a failed result', async (_kind, version, options, why) => {
    const error = { code: 'NO_INSTANCES', executed: 'no', message: expect.stringContaining(why) }
    expect(await evict(version, options)).toMatchObject([{ node: 'cache', ok: false, error }])
    expect(called).toEqual([])
  })

  it.each([
    ['an operator', drainAsOperator],
    ['its provider', drainAsProvider],
  ])('gives an instance that %s has drained a failed result', async (_who, drain) => {
    const error = { code: 'NO_INSTANCES', executed: 'no', message: expect.stringContaining('is paused or drained') }
    expect(await evict('1.1.0', {}, drain)).toMatchObject([{ node: 'cache', ok: false, error }])
    expect(called).toEqual([])
  })

  it('has no result for another major version', async () => {
    expect(await evict('2.0.0')).toEqual([])
  })
})

it('the filters of a broadcast also apply to weightless, paused and older instances', async () => {
  const { node } = await provide('stable')
  await provide('canary', '1.1.0', { weight: 0 })
  await (await provide('paused')).registration.pause()
  await provide('old', '1.0.0')
  const nodesOf = async (options: CallOptions): Promise<string[]> =>
    Object.keys(await outcomesOf(node.callCbAll(Cache, 'evict', [], options))).sort()
  expect(await nodesOf({})).toEqual(['canary', 'old', 'paused', 'stable'])
  expect(await nodesOf({ oneWay: true })).toEqual(['canary', 'old', 'paused', 'stable'])
  expect(await nodesOf({ where: ({ weight }) => weight > 0 })).toEqual(['old', 'paused', 'stable'])
  expect(await nodesOf({ where: (each) => each.node.length === 6 })).toEqual(['canary', 'paused', 'stable'])
  expect(await nodesOf({ version: '~1.0' })).toEqual(['old'])
  expect(await nodesOf({ zone: 'only' })).toEqual(['stable'])
  expect(await nodesOf({ nodes: ['paused', 'absent'], where: () => true })).toEqual(['paused'])
})

it('a filter that throws for a paused instance does not keep the call from the other instances', async () => {
  const { node } = await provide('stable', '1.1.0', { meta: { tenants: ['a'] } })
  await provide('standby', '1.1.0', { paused: true })
  const call = node.callCbAll(Cache, 'evict', [], { where: ({ meta }) => (meta['tenants'] as string[]).includes('a') })
  expect(await outcomesOf(call)).toEqual({ stable: 'ok', standby: expect.stringContaining('is paused') })
})

it("an older instance has no result if the contract or the caller sets versions: 'compatible'", async () => {
  const { node } = await provide('new')
  await provide('old', '1.0.0')
  const chooser = await net.node({ versions: 'compatible' })
  await net.settled()
  expect(await outcomesOf(node.callCbAll(contract('1.1.0', 'compatible'), 'evict', []))).toEqual({ new: 'ok' })
  expect(await outcomesOf(chooser.callCbAll(Cache, 'evict', []))).toEqual({ new: 'ok' })
})

it('an instance that is starting or has stopped has no result', async () => {
  const { node } = await provide('stable')
  await net.run((await provide('stopped')).registration.stop())
  const starting = (await net.node()).provide(Cache, { evict() {} }, { start: () => net.sleep(5_000) })
  await net.advance(2_000)
  expect(await outcomesOf(node.callCbAll(Cache, 'evict', []))).toEqual({ stable: 'ok' })
  await net.run(starting)
})

it.each([
  ['was running', async () => {}],
  ['an operator had drained', drainAsOperator],
  ['its provider had drained', drainAsProvider],
])('an instance that %s has no result while its node is leaving', async (_before, change) => {
  const { node } = await provide('stable')
  const leaving = await provide('leaving')
  await leaving.node.provide('slow', { work: () => net.sleep(5_000) })
  const work = leaving.node.callCb('slow', 'work', [], { timeout: 10_000 })
  await net.run<unknown>(change(leaving))
  const left = leaving.node.leave()
  await net.advance(2_000)
  expect(leaving.registration.status).toBe('draining')
  expect(await outcomesOf(node.callCbAll(Cache, 'evict', []))).toEqual({ stable: 'ok' })
  await net.run(Promise.all([work, left]))
})

it('the result of the local instance comes first, even with weight 0', async () => {
  await provide('stable')
  const { node } = await provide('canary', '1.1.0', { weight: 0 })
  expect(Object.keys(await outcomesOf(node.callCbAll(Cache, 'evict', [])))).toEqual(['canary', 'stable'])
})
