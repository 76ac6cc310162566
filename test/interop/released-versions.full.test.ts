/** A node of each supported release and a node of this version in one cluster, with real sockets on loopback. */
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { RpcError, ShoalNode } from '../../src/index.ts'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, type Shoal, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { gate, until } from '../support/until.ts'

/** The longest wait for something that must happen. Only a failing test waits this long. */
const PATIENCE_MS = 60_000
const PATIENT = { timeout: PATIENCE_MS }
const EVENTUALLY = { within: PATIENCE_MS }
const REFUSED = { code: 'OVERLOADED', executed: 'no' }

let nodes: ShoalNode[] = []
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  nodes = []
})

/** Starts a provider, and a caller that uses the provider as its seed. */
async function startPair(provider: Shoal, caller: Shoal): Promise<{ shop: ShoalNode; web: ShoalNode }> {
  const options = { cluster: 'mixed', bind: '127.0.0.1:0' }
  const shop = await provider.createNode({ ...options, name: 'shop' })
  nodes.push(shop)
  const web = await caller.createNode({ ...options, name: 'web', seeds: [shop.address] })
  nodes.push(web)
  await until('both nodes are members', () => stateOf(shop, 'web') && stateOf(web, 'shop'), EVENTUALLY)
  return { shop, web }
}

function stateOf(node: ShoalNode, member: string): string | undefined {
  return node.members().find(({ name }) => name === member)?.state
}

/** Resolves with the result of a call, or with its error. */
function outcomeOf(call: Promise<unknown>): Promise<unknown> {
  return call.catch((error: unknown) => error)
}

/**
 * Calls a method whose slots are all taken. The caller queues the call and reports OVERLOADED only at its deadline. On a slow
 * machine the deadline can pass before the refusal arrives, so such a call is repeated with a longer timeout.
 */
async function callAtLimit(web: ShoalNode, method: string): Promise<{ id: string; error: RpcError }> {
  for (let timeout = 200; ; timeout *= 2) {
    const id = `within ${timeout} ms`
    const error = (await outcomeOf(web.callCb('shop', method, [id], { timeout }))) as RpcError
    if (error.code !== 'DEADLINE_EXCEEDED' || timeout > PATIENCE_MS) return { id, error }
  }
}

/** A handler that records its calls and answers none of them until `release` is called. */
function blockingHandler(): { started: string[]; handler: (id: string) => Promise<string>; release: () => void } {
  const { opened, open } = gate()
  const started: string[] = []
  const handler = async (id: string): Promise<string> => {
    started.push(id)
    await opened
    return id
  }
  return { started, handler, release: open }
}

it('this version and every supported release exchange calls and events in one cluster', async ({ skip }) => {
  skip(!WIRE_RELEASES.every(isInHistory), 'a release is not in the git history of this checkout')
  const received: string[] = []
  const join = async (shoal: Shoal, name: string) => {
    const seeds = nodes.map(({ address }) => address)
    const node = await shoal.createNode({ cluster: 'mixed', bind: '127.0.0.1:0', name, seeds })
    nodes.push(node)
    const Greeter = shoal.defineService(name, { version: '1.0.0' }, { greet: shoal.method<[from: string], string>() })
    await node.provide(Greeter, { greet: (from) => `${from} > ${name}` })
    await node.subscribe('greeted', (from) => void received.push(`${from} > ${name}`))
    return { shoal, node }
  }
  const members = [await join(current, 'current')]
  for (const release of WIRE_RELEASES)
    members.push(await join(await importRelease(release), `release-${release.replaceAll('.', '-')}`))

  // The calls use contracts, so that they are routed by version.
  const call = async ({ shoal, node }: (typeof members)[number], to: string): Promise<void> => {
    const Greeter = shoal.defineService(to, { version: '1.0.0' }, { greet: shoal.method<[from: string], string>() })
    await node.waitForServices([to], PATIENT)
    expect(await node.stub(Greeter, PATIENT).greet(node.name)).toBe(`${node.name} > ${to}`)
  }
  await Promise.all(members.flatMap((from) => nodes.map((to) => call(from, to.name))))

  for (const node of nodes) {
    const knowsAll = async (): Promise<boolean> => (await node.publish('greeted', 'probe')) === nodes.length
    await until(`${node.name} knows all subscriptions`, knowsAll, EVENTUALLY)
    await node.publish('greeted', node.name)
  }
  const expected = nodes.flatMap((from) => nodes.map((to) => `${from.name} > ${to.name}`))
  await expect.poll(() => received.filter((line) => !line.startsWith('probe')).sort(), PATIENT).toEqual(expected.sort())
})

describe.each(WIRE_RELEASES)('release %s', (releaseName) => {
  const isAvailable = isInHistory(releaseName)
  let released: Shoal

  beforeAll(async () => {
    if (isAvailable) released = await importRelease(releaseName)
  })
  beforeEach(({ skip }) => skip(!isAvailable, `release ${releaseName} is not in the git history of this checkout`))

  it('answers a client, both through a seed and through its RPC address', async () => {
    const { shop } = await startPair(released, current)
    const meta = { role: 'primary', shards: 'x'.repeat(2_000) } // too large for gossip
    await shop.provide('shop', { get: () => 1 }, { meta })
    for (const route of [{ seeds: [shop.address] }, { via: shop.rpcAddress }]) {
      await using client = await current.createClient({ cluster: 'mixed', ...route })
      expect(await client.stub<{ get(): number }>('shop').get()).toBe(1)
      const primary = client.stub<{ get(): number }>('shop', { where: (each) => each.meta['role'] === meta.role })
      expect(await primary.get()).toBe(1)
    }
  })

  it('answers a call with low priority', async () => {
    const { shop, web } = await startPair(released, current)
    await shop.provide('shop', { get: () => 1 })
    await web.waitForServices(['shop'], PATIENT)
    expect(await web.callCb('shop', 'get', [], { ...PATIENT, priority: 'low' })).toBe(1)
  })

  describe.each(['caller', 'provider'])('as the %s', (role) => {
    const start = () => (role === 'caller' ? startPair(current, released) : startPair(released, current))

    it('forms one cluster with this version, in which a leave is seen and removes the services', async () => {
      const { shop, web } = await start()
      await shop.provide('shop', { get: () => 1 })
      await web.waitForServices(['shop'], PATIENT)
      expect(web.getNodes('shop')).toEqual(['shop'])

      await shop.leave()
      await until('the leave is seen', () => stateOf(web, 'shop') === 'left', EVENTUALLY)
      await until('the service is removed', () => web.getNodes('shop').length === 0, EVENTUALLY)
    })

    it('exchanges values that are larger than the initial window for fragments', async () => {
      const { shop, web } = await start()
      await shop.provide('shop', { echo: (text: string) => text })
      await web.waitForServices(['shop'], PATIENT)
      const texts = ['a', 'b', 'c'].map((letter) => letter.repeat(3_000_000))
      const echoes = await Promise.all(texts.map((text) => web.callCb('shop', 'echo', [text], PATIENT)))
      expect(echoes.map((echo, i) => echo === texts[i])).toEqual([true, true, true])
    })

    it('exchanges results, errors and streams with this version', async () => {
      const { shop, web } = await start()
      const details = { code: 'SOLD_OUT', data: { left: 0 } }
      const soldOut = Object.assign(new Error('sold out'), details)
      await shop.provide('shop', {
        echo: (...args: unknown[]) => args,
        buy: () => Promise.reject(soldOut),
        async *count(to: number) {
          for (let item = 0; item < to; item++) yield item
        },
        async *countAndFail() {
          yield 0
          throw soldOut
        },
      })
      await web.waitForServices(['shop'], PATIENT)
      const read = async (stream: AsyncIterable<unknown>, items: unknown[] = []): Promise<unknown[]> => {
        for await (const item of stream) items.push(item)
        return items
      }

      const args = ['text', 1.5, null, { list: [true], at: new Date(0) }, 'long'.repeat(100_000)]
      expect(await web.callCb('shop', 'echo', args, PATIENT)).toEqual(args)

      const thrown = { code: 'REMOTE', executed: 'yes', remote: { message: 'sold out', ...details } }
      await expect(web.callCb('shop', 'buy', [], PATIENT)).rejects.toMatchObject(thrown)
      const unknown = web.callCb('shop', 'missing', [], { ...PATIENT, nodes: ['shop'] })
      await expect(unknown).rejects.toMatchObject({ code: 'NO_METHOD', executed: 'no' })

      // More items than fit into the first flow-control window.
      const numbers = Array.from({ length: 1_000 }, (_, index) => index)
      expect(await read(web.streamCb('shop', 'count', [numbers.length], PATIENT))).toEqual(numbers)
      const beforeError: unknown[] = []
      await expect(read(web.streamCb('shop', 'countAndFail', [], PATIENT), beforeError)).rejects.toMatchObject(thrown)
      expect(beforeError).toEqual([0])
    })

    it('receives the events that its call causes right after it has subscribed', async () => {
      const { shop, web } = await start()
      await shop.provide('shop', { order: (id: number) => shop.publish(`done.${id}`, id) })
      await web.waitForServices(['shop'], PATIENT)
      for (let id = 0; id < 3; id++) {
        await web.subscribe(`done.${id}`, () => {})
        expect(await web.callCb('shop', 'order', [id], PATIENT)).toBe(1)
      }
    })

    it('exchanges events with this version', async () => {
      const { shop, web } = await start()
      const received: unknown[] = []
      await shop.subscribe('orders.*', (data, name) => void received.push([name, data]))
      await shop.subscribe('orders.placed', (data) => void received.push(['mailer', data]), { group: 'mailer' })
      const isKnown = async (): Promise<boolean> => (await web.publish('orders.placed', 'probe')) === 2
      await until('both subscriptions are known', isKnown, EVENTUALLY)

      await web.publish('orders.placed', { id: 42 })
      await expect.poll(() => received, PATIENT).toContainEqual(['orders.placed', { id: 42 }])
      await expect.poll(() => received, PATIENT).toContainEqual(['mailer', { id: 42 }])
    })

    it("queues or refuses calls beyond a service's maxInFlight, and never runs a refused call", async () => {
      const { shop, web } = await start()
      const { started, handler, release } = blockingHandler()
      await shop.provide('shop', { work: handler }, { maxInFlight: 1 })
      await web.waitForServices(['shop'], PATIENT)
      const first = web.callCb('shop', 'work', ['first'], PATIENT)
      await until('the first call runs', () => started.length === 1, EVENTUALLY)

      const refusals = (): number => shop.inspect().rpc.handlers.refused
      const second = outcomeOf(web.callCb('shop', 'work', ['second'], PATIENT))
      await until('the second call has been refused once', () => refusals() > 0, EVENTUALLY)
      const refused = await callAtLimit(web, 'work')
      expect(refused.error).toMatchObject(REFUSED)
      expect(started).toEqual(['first'])
      release()
      expect(await first).toBe('first')

      expect(await second).toBe('second')
      expect(started).not.toContain(refused.id)
    })
  })

  describe('as the caller of a contract with key and maxInFlight', () => {
    const version = { version: '1.0.0' }
    const Shop = current.defineService('shop', version, {
      get: current.method<[id: string], string>({ key: (id) => id }),
      export: current.method<[id: string], string>({ key: (id) => id, maxInFlight: 1 }),
    })

    async function startShop(exportAll: (id: string) => Promise<string>): Promise<ShoalNode> {
      const { shop, web } = await startPair(current, released)
      await shop.provide(Shop, { get: (id) => `item ${id}`, export: exportAll })
      await web.waitForServices(['shop'], PATIENT)
      return web
    }

    it('calls the methods through its own contract, which has neither option', async () => {
      const web = await startShop(async (id) => `export ${id}`)
      const ReleasedShop = released.defineService('shop', version, {
        get: released.method<[id: string], string>(),
        export: released.method<[id: string], string>(),
      })
      const stub = web.stub(ReleasedShop, PATIENT)
      expect([await stub.get('7'), await stub.export('8')]).toEqual(['item 7', 'export 8'])
    })

    it("gets OVERLOADED from a method's limit, and can still use the connection", async () => {
      const { started, handler, release } = blockingHandler()
      const web = await startShop(handler)
      const first = web.callCb('shop', 'export', ['first'], PATIENT)
      await until('the first call runs', () => started.length === 1, EVENTUALLY)

      const { id, error } = await callAtLimit(web, 'export')
      expect(error).toMatchObject({ ...REFUSED, message: expect.stringMatching(/of 1 calls .*shop\.export/) })
      expect([error.remote, error.data, error.limit]).toEqual([undefined, undefined, 'method'])

      expect(await web.callCb('shop', 'get', ['7'], PATIENT)).toBe('item 7')
      release()
      expect(await first).toBe('first')
      expect(started).not.toContain(id)
    })
  })
})
