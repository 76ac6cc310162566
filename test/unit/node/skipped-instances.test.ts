/** Calls with a key and broadcasts during a deploy, in which the default `versions` skips older instances. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import {
  defineService,
  method,
  type NodeOptions,
  type ProvideOptions,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { skipReporter } from '../../../src/node/directory.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const KEY = 'secret-key'
const methods = {
  get: method<[], string>({ key: () => KEY, http: 'GET /value' }),
  watch: stream<[], string>({ key: () => KEY }),
  evict: method<[], string>(),
}
const contract = (version: string, versions?: NodeOptions['versions']) =>
  defineService('cache', { version, versions }, methods)
const Cache = contract('1.1.0')
const REMEDY = /1\.1\.0.*'cache' skip version 1\.0\.0 on 'old'.*set versions: 'major' in the contract/
const FAULT = { code: 'CONTRACT_MISMATCH', reason: 'older-skipped', message: expect.stringMatching(REMEDY) }

let net: TestNetwork
let faults: Error[]
beforeEach(() => {
  net = createTestNetwork()
  faults = []
})
afterEach(() => net.close())

async function start(
  name: string,
  version: string,
  options: Pick<NodeOptions, 'versions' | 'zone'> = {},
  provide: ProvideOptions = {},
) {
  const node = await net.node({ name, ...options })
  node.on('fault', (fault) => faults.push(fault))
  const handlers = {
    get: () => name,
    evict: () => name,
    async *watch() {
      yield name
    },
  }
  await node.provide(contract(version), handlers, provide)
  await net.settled()
  return node
}

async function faultsAfter(...calls: Promise<unknown>[]): Promise<Error[]> {
  await net.run(Promise.all(calls))
  await net.advance(100)
  return faults
}

it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
  ["a call with the contract's key", (node) => node.stub(Cache).get()],
  ['a call with the option key', (node) => node.stub(Cache, { key: KEY }).evict()],
  ['a one-way call with a key', (node) => node.stub(Cache, { oneWay: true }).get()],
  ['a stream with a key', (node) => node.stub(Cache).watch().next()],
  ['an HTTP route with a key', (node) => createGateway(node, [Cache]).fetch(new Request('http://localhost/value'))],
  ['a broadcast', (node) => node.stub(Cache, { all: true }).evict()],
  ['callCbAll with a filter', (node) => node.callCbAll(Cache, 'evict', [], { where: () => true })],
])('%s emits one fault without the key as soon as it skips an older instance', async (_kind, call) => {
  const node = await start('new', '1.1.0')
  expect(await faultsAfter(call(node))).toEqual([])
  await start('old', '1.0.0')
  expect(await faultsAfter(call(node))).toMatchObject([FAULT])
  await start('another', '1.0.1')
  expect(await faultsAfter(call(node))).toHaveLength(1)
  expect(JSON.stringify([faults, faults[0]?.message])).not.toContain(KEY)
})

it.each(['seeds', 'via'])('a client with %s logs one fault if a broadcast skips the only instance', async (kind) => {
  const old = await start('old', '1.0.0')
  const lines: string[] = []
  const log = (...parts: unknown[]) => void lines.push(JSON.stringify(parts))
  const logger = { debug: log, info: log, warn: log, error: log }
  const client = await net.client({ logger, ...(kind === 'via' && { via: old.name }) })
  const evict = (cache: typeof Cache) => net.run(client.stub(cache, { all: true }).evict())
  expect(await evict(contract('1.1.0', 'major'))).toMatchObject([{ value: 'old' }])
  expect([await evict(Cache), await evict(Cache)]).toMatchObject([[{ ok: false }], [{ ok: false }]])
  expect(lines.filter((line) => line.includes('CONTRACT_MISMATCH'))).toEqual([expect.stringMatching(REMEDY)])
})

describe('no fault is emitted', () => {
  const callBothWays = (node: ShoalNode, cache = Cache, options = {}) =>
    faultsAfter(node.callCb(cache, 'get', [], options), node.callCbAll(cache, 'evict', [], options))

  it('for a call without a key, or one that chooses its instances', async () => {
    await start('old', '1.0.0', { zone: 'a' })
    const node = await start('new', '1.1.0', { zone: 'b' })
    expect(await faultsAfter(node.stub(Cache).evict())).toEqual([])
    for (const options of [{ nodes: ['new'] }, { version: '1.1' }, { zone: 'only' }])
      expect(await callBothWays(node, Cache, options)).toEqual([])
  })

  it("if the contract or the node sets versions: 'compatible'", async () => {
    await start('old', '1.0.0')
    expect(await callBothWays(await start('a', '1.1.0'), contract('1.1.0', 'compatible'))).toEqual([])
    expect(await callBothWays(await start('b', '1.1.0', { versions: 'compatible' }))).toEqual([])
  })

  it("for instances for which versions: 'major' would change nothing", async () => {
    await (await net.node()).provide('cache', { other: () => '' }, { version: '1.0.0' })
    await start('without-weight', '1.0.0', {}, { weight: 0 })
    await start('other-major', '0.9.0')
    await start('newer', '1.2.0')
    expect(await callBothWays(await start('new', '1.1.0'))).toEqual([])
  })
})

it("old and new callers agree on each key only if the new contract sets versions: 'major'", async () => {
  const [old, node] = [await start('old', '1.0.0'), await start('new', '1.1.0')]
  const keys = Array.from({ length: 20 }, (_, index) => `user:${index}`)
  const servedBy = (caller: ShoalNode, cache: typeof Cache) =>
    net.run(Promise.all(keys.map((key) => caller.stub(cache, { key }).get())))
  const Major = contract('1.1.0', 'major')
  const expected = await servedBy(old, contract('1.0.0'))
  expect(new Set(expected)).toEqual(new Set(['old', 'new']))
  expect(await servedBy(node, Major)).toEqual(expected)
  expect(keys.map((key) => node.getNodes(Major, { key })[0])).toEqual(expected)
  expect(await faultsAfter()).toEqual([])
  expect(new Set(await servedBy(node, Cache))).toEqual(new Set(['new']))
})

it("with versions: 'major', a new method skips an older instance for a key, and fails on it in a broadcast", async () => {
  await (await net.node({ name: 'old' })).provide('cache', { other: () => '' }, { version: '1.0.0' })
  const node = await start('new', '1.1.0')
  const Major = contract('1.1.0', 'major')
  for (let key = 0; key < 20; key++) expect(await net.run(node.stub(Major, { key: `${key}` }).get())).toBe('new')
  const results = await net.run(node.stub(Major, { all: true }).evict())
  expect(results).toMatchObject([{ value: 'new' }, { node: 'old', error: { code: 'NO_METHOD' } }])
})

it('the reporter remembers a bounded number of services', () => {
  const options = { versions: 'compatible', isCompatibleByDefault: true, zone: undefined } as const
  let count = 0
  const check = skipReporter(
    options,
    () => ({ node: 'old', version: '1.0.0' }),
    () => count++,
  )
  const selection = { contract: { version: '1.1.0', versions: undefined } }
  for (let index = 0; index <= 5_000; index++) check?.(`service-${index % 5_000}`, 'get', selection)
  expect(count).toBe(5_001)
})
