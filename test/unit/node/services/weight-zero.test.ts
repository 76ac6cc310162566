/** Which calls reach an instance with weight 0. */
import { afterEach, describe, expect, test } from 'vitest'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type Registration, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Where = defineService(
  'where',
  { version: '1.0.0' },
  { get: method<[], string>({ http: 'GET /where' }), list: stream<[], string>() },
)

let net: TestNetwork
let served: string[]
afterEach(() => net.close())

async function start<Name extends string>(weights: Record<Name, number>) {
  net = createTestNetwork({ latencyMs: 1 })
  served = []
  const nodes = {} as Record<Name, ShoalNode>
  const registrations = {} as Record<Name, Registration>
  for (const [name, weight] of Object.entries(weights) as [Name, number][]) {
    const get = (): string => {
      served.push(name)
      return name
    }
    async function* list(): AsyncGenerator<string> {
      yield get()
    }
    nodes[name] = await net.node({ name })
    nodes[name].expose('tools', { get })
    registrations[name] = await nodes[name].provide(Where, { get, list }, { weight })
  }
  const caller = await net.node({ name: 'caller' })
  await net.settled()
  return { caller, nodes, registrations }
}

const CALLS: Record<string, (node: ShoalNode, index: number) => Promise<unknown>> = {
  'stub calls': (node) => node.stub(Where).get(),
  'calls by name': (node) => node.callCb('where', 'get', []),
  'calls with a key': (node, index) => node.stub(Where, { key: `key-${index}` }).get(),
  'round-robin calls': (node) => node.stub(Where, { policy: 'round-robin' }).get(),
  'calls with a filter': (node) => node.stub(Where, { where: () => true }).get(),
  'one-way calls': (node) => node.callCb('where', 'get', [], { oneWay: true }),
  'module calls': (node) => node.call('tools', 'get', [], { service: 'where' }),
  'gateway requests': (node) => createGateway(node, [Where]).fetch(new Request('http://localhost/where')),
  streams: async (node) => {
    for await (const _ of node.stub(Where).list());
  },
}

describe('an instance with weight 0', () => {
  test.each(Object.entries(CALLS))('gets no %s, even from its own node', async (_, call) => {
    const { caller, nodes } = await start({ dark: 0, live: 1 })
    for (let index = 0; index < 10; index++) for (const node of [caller, nodes.dark]) await net.run(call(node, index))
    await net.advance(100)
    expect(served).toEqual(Array(20).fill('live'))
  })

  test('gets the calls that name it in nodes', async () => {
    const { caller } = await start({ dark: 0, live: 1 })
    expect(await net.run(caller.stub(Where, { nodes: ['dark', 'live'] }).get())).toBe('dark')
    expect(await net.run(caller.stub(Where, { nodes: ['dark'], version: '^1' }).get())).toBe('dark')
    const all = await net.run(caller.callCbAll('where', 'get', [], { nodes: caller.getNodes(Where) }))
    expect(all.map(({ ok }) => ok)).toEqual([true, true])
  })

  test('is no fallback when the other instances fail', async () => {
    const { caller } = await start({ dark: 0, live: 1 })
    net.crash('live')
    await expect(net.run(caller.stub(Where).get())).rejects.toMatchObject({ executed: 'no' })
    expect(served).toEqual([])
  })

  test('gets no calls from its own stop hook', async () => {
    const { nodes } = await start({ dark: 0 })
    let outcome: unknown
    const stop = async (): Promise<void> => {
      outcome = await nodes.dark.callCb('where', 'get', []).catch(({ code }) => code)
    }
    await nodes.dark.provide('other', {}, { stop })
    await net.run(nodes.dark.leave())
    expect(outcome).toBe('NO_INSTANCES')
  })

  test('gives up only its own keys, and other weights move no key', async () => {
    const { caller, registrations } = await start({ a: 1, b: 1, c: 1 })
    const owners = (): Promise<string[]> =>
      net.run(Promise.all(Array.from({ length: 60 }, (_, key) => caller.stub(Where, { key: `${key}` }).get())))
    const before = await owners()
    registrations.a.setWeight(0.01)
    await net.advance(500)
    expect(await owners()).toEqual(before)
    registrations.a.setWeight(0)
    await net.advance(500)
    expect((await owners()).map((owner, key) => owner !== before[key])).toEqual(before.map((owner) => owner === 'a'))
  })

  test('is named as the cause of NO_INSTANCES, unless a filter excludes it anyway', async () => {
    const { caller } = await start({ a: 0, b: 0 })
    await expect(net.run(caller.callCb('where', 'get', []))).rejects.toMatchObject({
      code: 'NO_INSTANCES',
      executed: 'no',
      message: expect.stringMatching(/weight 0.*setWeight.*nodes/),
    })
    await expect(net.run(caller.callCb('where', 'get', [], { version: '^2' }))).rejects.toMatchObject({
      message: expect.not.stringContaining('weight'),
    })
    const response = await net.run(createGateway(caller, [Where]).fetch(new Request('http://localhost/where')))
    expect(response.status).toBe(503)
  })

  test('ends the backoff of a waiting call as soon as its weight rises', async () => {
    const { caller, registrations } = await start({ a: 0 })
    const answer = caller.stub(Where, { timeout: 60_000, retries: { unavailable: 1 }, retryDelay: 20_000 }).get()
    await net.advance(100)
    registrations.a.setWeight(1)
    expect(await net.run(answer, { timeout: 500 })).toBe('a')
  })

  test('counts for waitForServices, and its node still gets the events of its consumer groups', async () => {
    const { caller, nodes } = await start({ dark: 0 })
    await net.run(caller.waitForServices([Where], { timeout: 0 }))
    const received: unknown[] = []
    await net.run(nodes.dark.subscribe('order.placed', (data) => void received.push(data), { group: 'where' }))
    await net.settled()
    await net.run(Promise.resolve(caller.publish('order.placed', 7)))
    await net.advance(100)
    expect(received).toEqual([7])
  })
})
