/** A header replaces every header whose name differs only in case, however it is set. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createGateway } from '../../../../src/http/index.ts'
import { currentCall, defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Store = defineService(
  'store',
  { version: '1.0.0' },
  { read: method<[], null>({ http: 'GET /read', idempotent: true }), rows: stream<[], never>() },
)
const OLDER = { 'x-tenant': 'a' }
const NEWER = { 'X-Tenant': 'b' }
const BOTH = { 'x-tenant': 'b', 'X-Tenant': 'b' }

let net: TestNetwork
let seen: object[]
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  seen = []
})
afterEach(() => net.close())

function record(): null {
  const headers = Object.entries(currentCall()?.headers ?? {})
  seen.push(Object.fromEntries(headers.filter(([name]) => !name.startsWith('shoal-'))))
  return null
}

async function start(place = 'remote', options: Parameters<TestNetwork['node']>[0] = {}): Promise<ShoalNode> {
  const caller = await net.node(options)
  const provider = place === 'local' ? caller : await net.node()
  await provider.provide(Store, {
    read: record,
    async *rows() {
      yield* record() ?? []
    },
  })
  await net.run(provider.subscribe('changed', record))
  await net.settled()
  return caller
}

async function headersOf(call: Promise<unknown>): Promise<object[]> {
  await net.run(call)
  await net.advance(100)
  return seen
}

describe.each(['local', 'remote'])('an inherited header is replaced for a %s handler', (place) => {
  const headers = NEWER
  it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
    ['a stub', (node) => node.stub(Store, { headers }).read()],
    ['a call by name', (node) => node.callCb('store', 'read', [], { headers: new Map(Object.entries(headers)) })],
    ['a broadcast', (node) => node.stub(Store, { all: true, headers }).read()],
    ['a one-way call', (node) => node.stub(Store, { oneWay: true, headers }).read()],
    ['a hedged call', (node) => node.stub(Store, { hedge: 50, headers }).read()],
    ['a stream', (node) => node.stub(Store, { headers }).rows().next()],
    ['an event', (node) => node.publish('changed', null, { headers })],
    ['a spread', (node) => node.stub(Store, { headers: { ...currentCall()?.headers, ...headers } }).read()],
  ])('by %s', async (_way, call) => {
    const node = await start(place)
    await node.provide('admin', { act: async () => void (await call(node)) })
    expect(await headersOf(node.callCb('admin', 'act', [], { headers: OLDER }))).toEqual([BOTH])
  })
})

it('$with replaces a header of its stub, also if the stub has both spellings', async () => {
  const store = (await start()).stub(Store, { headers: OLDER }).$with({ headers: NEWER })
  await net.run(store.read())
  const again = store.$with({ headers: { 'x-tenant': 'c' } })
  expect(await headersOf(again.read())).toEqual([BOTH, { 'x-tenant': 'c', 'X-Tenant': 'c' }])
})

it('setHeader replaces a header of the call', async () => {
  const node = await start('remote', {
    useOutgoing: [
      (call, next) => {
        if (call.service === 'store') call.setHeader('X-Tenant', 'b')
        return next()
      },
    ],
  })
  expect(await headersOf(node.stub(Store, { headers: OLDER }).read())).toEqual([BOTH])
})

it('the later of two spellings in one object wins', async () => {
  const gateway = createGateway(await start(), [Store], { headers: () => ({ ...OLDER, ...NEWER }) })
  expect(await headersOf(gateway.fetch(new Request('http://localhost/read')))).toEqual([BOTH])
})

it('a changed spelling wins over another spelling that a handler has only spread', async () => {
  const node = await start()
  const act = () => node.stub(Store, { headers: { ...currentCall()?.headers, 'x-tenant': 'c' } }).read()
  await node.provide('admin', { act })
  const call = node.callCb('admin', 'act', [], { headers: BOTH })
  expect(await headersOf(call)).toEqual([{ 'x-tenant': 'c', 'X-Tenant': 'c' }])
})

it('names that differ in more than case keep their spelling and their values', async () => {
  const store = (await start()).stub(Store, { headers: { tenantId: 'a' } }).$with({ headers: NEWER })
  expect(await headersOf(store.read())).toEqual([{ tenantId: 'a', ...NEWER }])
})
