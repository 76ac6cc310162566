/** Compares `getNodes` and `getInstances` for an affinity key with the routing of calls. Virtual time. */
import * as fc from 'fast-check'
import { expect, it, onTestFinished } from 'vitest'
import { defineService, method, type Registration, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

type Key = string | number | bigint
type Versions = 'any' | 'major' | 'compatible'
type Provider = { node: ShoalNode; registration: Registration }
type Cluster = { net: TestNetwork; caller: ShoalNode; providers: Provider[] }

const logger = { debug() {}, info() {}, warn() {}, error() {} }
const Rooms = defineService(
  'rooms',
  { version: '1.1.0', policy: 'round-robin', localFirst: true },
  { who: method<[key: Key], string>({ key: (key) => key, idempotent: true }) },
)

async function provide(node: ShoalNode, version: string): Promise<Provider> {
  return { node, registration: await node.provide(Rooms, { who: () => node.name }, { version }) }
}

async function cluster(versions: Versions = 'any', provided = ['1.1.0', '1.1.0', '1.1.0']): Promise<Cluster> {
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  onTestFinished(() => net.close())
  const caller = await net.node({ versions, logger })
  const providers: Provider[] = []
  for (const version of provided) providers.push(await provide(await net.node({ versions, logger }), version))
  await net.settled()
  return { net, caller, providers }
}

async function expectLookupsToMatchCalls({ net, caller, providers }: Cluster, keys: Key[]): Promise<void> {
  for (const node of [caller, ...providers.map((provider) => provider.node)]) {
    for (const key of keys) {
      const nodes = node.getNodes(Rooms, { key })
      const served = await net.run(node.callCb(Rooms, 'who', [key]).catch((error) => error.code))
      expect(served).toBe(nodes[0] ?? 'NO_INSTANCES')
      expect(caller.getInstances(Rooms, { key }).map((instance) => instance.node)).toEqual(nodes)
    }
  }
}

it('a number or bigint in the call option key reaches the same node as in a contract or a lookup', async () => {
  const { net, caller } = await cluster()
  const served = new Set<unknown>()
  for (const key of [0, -0, -1, 1.5, 7, 8, 9, 1e21, 7n, 2n ** 70n]) {
    const byOption = await net.run(
      caller
        .stub(Rooms)
        .$with({ key: key as never })
        .who('another key'),
    )
    const byContract = await net.run(caller.stub(Rooms).who(key))
    expect([byContract, caller.getNodes(Rooms, { key })[0]]).toEqual([byOption, byOption])
    served.add(byOption)
  }
  expect(served.size).toBeGreaterThan(1)
})

it('the first node of a key serves its calls after joins, leaves, pauses and changes of weights and versions', async () => {
  const change = fc.record({
    kind: fc.constantFrom('join', 'leave', 'pause', 'resume', 'weight', 'version'),
    index: fc.nat(),
    weight: fc.constantFrom(0, 0, 0.1, 5),
    version: fc.constantFrom('1.0.0', '1.2.0', '2.0.0'),
  })
  const property = fc.property(
    fc.constantFrom<Versions>('any', 'major', 'compatible'),
    fc.array(change, { minLength: 5, maxLength: 8 }),
    fc.array(fc.oneof(fc.string(), fc.integer()), { minLength: 3, maxLength: 3 }),
    async (versions, changes, keys) => {
      const { net, caller, providers } = await cluster(versions)
      for (const { kind, index, weight, version } of changes) {
        const at = index % providers.length
        const target = providers[at]
        const actions = {
          join: async () => providers.push(await provide(await net.node({ versions, logger }), version)),
          leave: async () => net.run(Promise.all(providers.splice(at, 1).map(({ node }) => node.shutdown()))),
          pause: ({ registration }: Provider) => net.run(registration.pause()),
          resume: ({ registration }: Provider) => net.run(registration.resume()),
          weight: ({ registration }: Provider) => registration.setWeight(weight),
          version: async ({ node, registration }: Provider) => {
            await net.run(registration.stop())
            await net.settled() // A view from before the stop would look settled if the version stays the same.
            providers[at] = await provide(node, version)
          },
        }
        await (target === undefined ? actions.join() : actions[kind](target))
        await net.settled()
        await expectLookupsToMatchCalls({ net, caller, providers }, keys)
      }
      await net.close()
    },
  )
  await fc.assert(property, { numRuns: 6, seed: -1444555436, endOnFailure: true })
})

it('a lookup accepts every key that a key function may return, and rejects other values', async () => {
  const made = await cluster()
  await expectLookupsToMatchCalls(made, ['', 0, 7n, 'a'.repeat(2_000), 'b'.repeat(2_000)])
  expect(() => made.caller.getNodes(Rooms, { key: {} as never })).toThrow(
    expect.objectContaining({ code: 'INVALID_ARGUMENT' }),
  )
})

it('calls fail over in the order of the lookup, and a lookup changes no circuit', async () => {
  const { net, caller } = await cluster()
  for (const name of caller.getNodes('rooms', { key: 'lobby' })) {
    expect(await net.run(caller.stub(Rooms).who('lobby'))).toBe(name)
    net.crash(name)
    const before = caller.inspect().rpc
    caller.getNodes(Rooms, { key: 'lobby' })
    expect(caller.inspect().rpc).toEqual(before)
  }
})

it('the option nodes overrides the key of a call', async () => {
  const { net, caller } = await cluster()
  const nodes = caller.getNodes(Rooms, { key: 'lobby' }).reverse()
  expect(await net.run(caller.stub(Rooms, { nodes, key: 'lobby' }).who('lobby'))).toBe(nodes[0])
})

it('only a lookup with a key omits excluded versions and instances of weight 0', async () => {
  const { net, caller, providers } = await cluster('major', ['1.1.0', '1.1.0', '2.0.0'])
  providers[0]?.registration.setWeight(0)
  await net.settled()
  expect(caller.getNodes(Rooms, { key: 'lobby' })).toEqual([providers[1]?.node.name])
  expect(caller.getNodes('rooms', { key: 'lobby' })).toHaveLength(2)
  for (const ignored of [undefined, null, 'lobby', {}, { key: undefined }, { key: null }])
    expect(caller.getNodes(Rooms, ignored as never)).toHaveLength(3)
  expect([Rooms, 'rooms'].map(caller.getNodes, caller).flat()).toHaveLength(6)
  expect([Rooms, 'rooms'].map(caller.getInstances, caller).flat()).toHaveLength(6)
})

it("versions: 'major' reads the major version of an instance after a leading v", async () => {
  const { net, caller, providers } = await cluster('major', ['v1.2.0', 'v2.0.0'])
  const results = await net.run(caller.callCbAll(Rooms, 'who', ['lobby']))
  expect(results).toMatchObject([{ ok: true, node: providers[0]?.node.name }])
})
