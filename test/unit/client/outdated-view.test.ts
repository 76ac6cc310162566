/** A client gets the answers that a member gets, although its view of the cluster may be outdated. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { z } from 'zod'
import { type Client, defineService, method, RpcError, type ShoalNode, type StubOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'

interface Shop {
  who(): string
  record(): void
  added(): string
}

const SHARDS = Array.from({ length: 100 }, (_, i) => `shard-${1_000 + i}`)
let net: TestNetwork
let recorded: string[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  recorded = []
  await net.node({ name: 'seed' })
})
afterEach(() => net.close())

const handlersOf = (name: string) => ({ who: () => name, record: () => void recorded.push(name) })

async function start(name: string, provide: object = {}, options: TestNodeOptions = {}) {
  const node = await net.node({ name, ...options })
  const registration = await node.provide('shop', handlersOf(name), provide)
  await net.advance(1_000)
  return { node, registration }
}

/** The address of a deleted pod drops all packets. */
async function deletePod(node: ShoalNode): Promise<void> {
  await net.run(node.shutdown())
  net.partition([node.name])
}

function who(client: Client, options: StubOptions = {}): Promise<string> {
  const answer = client.stub<Shop>('shop', { retries: 0, ...options }).who()
  return net.run(answer.catch(({ code }) => code))
}

const withRole = (role: string): StubOptions => ({ where: ({ meta }) => meta['role'] === role })

describe('the source of the view', () => {
  test('is not a node that has left but still answers', async () => {
    const source = await net.node({ name: 'source' })
    const old = await start('old')
    const client = await net.client({ seeds: ['source'] })
    await net.run(source.leave())
    await start('new', {}, { seeds: ['seed'] })
    await net.run(old.node.shutdown())
    await net.advance(11_000)
    expect(await who(client)).toBe('new')
  })

  test('is another node if the only seed has left', async () => {
    const source = await net.node({ name: 'source' })
    await net.node({ name: 'other' })
    await net.settled()
    await net.run(source.leave())
    await start('new', {}, { seeds: ['seed'] })
    expect(await who(await net.client({ seeds: ['source'] }))).toBe('new')
  })

  test('is replaced in time for a call with a short timeout after all known pods were deleted', async () => {
    const old = await start('old')
    const client = await net.client({ seeds: ['old', 'new'] })
    await start('new')
    await start('newer')
    await deletePod(old.node)
    await deletePod(net.nodes()[0] as ShoalNode)
    await net.advance(11_000)
    expect(await who(client, { timeout: 400 })).toMatch(/^new/)
  })
})

test('a call that waits for a connection to a deleted pod uses the new view', async () => {
  const old = await start('old')
  const client = await net.client({ seeds: ['seed'] })
  await start('new')
  await deletePod(old.node)
  expect(await who(client, { timeout: 300 })).toBe('new')
})

test('a call that has returned to a lost host for lack of another instance moves to a new instance', async () => {
  const old = await start('old')
  const client = await net.client({ seeds: ['seed'] })
  await who(client)
  net.partition([old.node])
  net.crash(old.node)
  // The first call finds the connection unresponsive, so the second call waits for a new connection.
  await who(client, { timeout: 2_500 })
  const node = await net.node({ name: 'new', seeds: ['seed'] })
  const answer = client.stub<Shop>('shop', { retries: 0, timeout: 1_000 }).who()
  await net.advance(100)
  await node.provide('shop', handlersOf('new'))
  expect(await net.run(answer)).toBe('new')
})

test.each([1, 3])('a view is old after a freeze that begins %i ms into its refresh', async (afterMs) => {
  const first = await start('first', { meta: { role: 'primary' } })
  const second = await start('second', { meta: { role: 'replica' } })
  const client = await net.client({ seeds: ['seed'] })
  await net.advance(6_000)
  const refreshing = client.stub<Shop>('shop').who()
  refreshing.catch(() => {})
  await net.advance(afterMs)
  net.freeze(client)
  await net.advance(100)
  first.registration.setMeta({ role: 'replica' })
  second.registration.setMeta({ role: 'primary' })
  await net.advance(60_000)
  net.thaw(client)
  await net.advance(1)
  expect(await who(client, withRole('primary'))).toBe('second')
})

test.each([1, 3])('a refresh that a freeze after %i ms makes fail does not renew the view', async (afterMs) => {
  const { registration } = await start('a', { meta: { role: 'replica' } })
  const client = await net.client({ via: 'a' })
  await net.advance(11_000)
  client
    .stub<Shop>('shop', { timeout: 1_000 })
    .who()
    .catch(() => {})
  await net.advance(afterMs)
  net.freeze(client)
  registration.setMeta({ role: 'primary' })
  await net.advance(15_000)
  net.thaw(client)
  await net.advance(1)
  expect(await who(client, { where: ({ meta }) => meta['role'] === 'replica' })).toBe('NO_INSTANCES')
})

test('a call waits for a new view again after a freeze during its wait', async () => {
  const first = await start('first', { meta: { role: 'primary' } })
  const second = await start('second', { meta: { role: 'replica' } })
  const client = await net.client({ seeds: ['seed'] })
  await net.advance(11_000)
  const answer = client.stub<Shop>('shop', { ...withRole('primary'), timeout: 60_000 }).who()
  await net.advance(3)
  net.freeze(client)
  await net.advance(100)
  first.registration.setMeta({ role: 'replica' })
  second.registration.setMeta({ role: 'primary' })
  await net.advance(12_000)
  net.thaw(client)
  expect(await net.run(answer)).toBe('second')
})

describe.each(['seeds', 'via'])('a client with %s', (route) => {
  const connect = (): Promise<Client> => net.client(route === 'via' ? { via: 'a' } : { seeds: ['seed'] })

  test('calls a method that is newer than its view', async () => {
    const { node, registration } = await start('a')
    const client = await connect()
    await net.run(registration.stop())
    await node.provide('shop', { added: () => 'added' })
    await net.advance(1_000)
    expect(await net.run(client.stub<Shop>('shop', { retries: 0 }).added())).toBe('added')
  })

  test('finds a version that is newer than its view', async () => {
    const { node, registration } = await start('a', { version: '1.0.0' })
    const client = await connect()
    await net.run(registration.stop())
    await node.provide('shop', handlersOf('next'), { version: '2.0.0' })
    await net.advance(1_000)
    expect(await who(client, { version: '^2' })).toBe('next')
  })

  test('reaches a node that has restarted under its name', async () => {
    await start('a')
    const client = await connect()
    await who(client)
    net.crash('a')
    await start('a')
    expect(await who(client)).toBe('a')
  })

  test('reaches a restarted node if the new view arrives before the attempt on the old process fails', async () => {
    await start('a')
    const client = await connect()
    net.crash('a')
    await start('a')
    // The view is now old enough to be refreshed in the background, while the call opens its connection.
    await net.advance(5_000)
    expect(await who(client)).toBe('a')
  })

  test('filters on metadata that is too large for gossip', async () => {
    const { registration } = await start('a', { meta: { role: 'primary' } })
    const client = await connect()
    registration.setMeta({ role: 'demoted', SHARDS })
    await net.advance(1_000)
    expect(await who(client, withRole('demoted'))).toBe('a')
    expect(await who(client, withRole('primary'))).toBe('NO_INSTANCES')
  })

  test('makes only the configured retries while its view is unchanged', async () => {
    let attempts = 0
    const unavailable = (): never => {
      attempts++
      throw new RpcError('UNAVAILABLE', 'not now', { executed: 'no' })
    }
    await start('a', {}, { use: [(call, next) => (call.service === 'shop' ? unavailable() : next())] })
    expect(await who(await connect(), { retries: 2, retryDelay: 1_000 })).toBe('UNAVAILABLE')
    expect(attempts).toBe(3)
  })

  test('finds a service that has started directly after a call to it has failed', async () => {
    const { node } = await start('a')
    const client = await net.client(route === 'via' ? { via: 'a' } : { seeds: ['a'] })
    const stock = client.stub<Shop>('stock', { retries: 0 })
    await expect(net.run(stock.who())).rejects.toMatchObject({ code: 'NO_INSTANCES' })
    await node.provide('stock', handlersOf('stock'))
    expect(await net.run(stock.who())).toBe('stock')
  })

  test.each([
    ['refused arguments', 'checked', 'record', 'INVALID_ARGUMENT'],
    ['an unknown method', 'shop', 'added', 'NO_METHOD'],
    ['an unknown service', 'absent', 'who', 'NO_INSTANCES'],
  ] as const)('does not delay a series of calls that fail for %s', async (_cause, service, name, code) => {
    const { node } = await start('a')
    await node.provide(defineService('checked', { version: '1.0.0' }, { record: method({ input: z.string() }) }), {
      record() {},
    })
    await net.settled()
    const stub = (await connect()).stub<Shop>(service, { retries: 0 })
    const startedAt = net.now()
    for (let i = 0; i < 100; i++) await expect(net.run<unknown>(stub[name]())).rejects.toMatchObject({ code })
    // A round trip takes 2 ms, and a new view takes at least one more.
    expect(net.now() - startedAt).toBeLessThan(300)
  })

  test('sends nothing while it is idle', async () => {
    await start('a', { meta: { role: 'primary', SHARDS } })
    const client = await connect()
    await who(client, withRole('primary'))
    await net.advance(1_000)
    net.cut(client, net.nodes())
    await net.advance(10_000)
    expect(net.stats().cut).toBe(0)
  })
})

test('only a filter that reads it fails on large metadata that the provider refuses to show', async () => {
  const authorize: TestNodeOptions['authorize'] = ({ service }) => service === 'shop'
  const { registration } = await start('a', { meta: { role: 'primary' } }, { authorize })
  const client = await net.client()
  registration.setMeta({ role: 'demoted', SHARDS })
  await net.advance(11_000)
  expect(await who(client, withRole('primary'))).toBe('NO_INSTANCES')
  expect(await who(client, { where: ({ meta }) => meta['role'] !== 'demoted' })).toBe('NO_INSTANCES')
  expect(await who(client, { where: ({ node }) => node === 'a' })).toBe('a')
})

test('a call fails without waiting for its deadline if a refreshed view still lacks the metadata for its filter', async () => {
  const authorize: TestNodeOptions['authorize'] = ({ service }) => service === 'shop'
  const { registration } = await start('a', { meta: { role: 'primary' } }, { authorize })
  const client = await net.client()
  registration.setMeta({ role: 'demoted', SHARDS })
  await net.advance(11_000)
  const startedAt = net.now()
  expect(await who(client, { ...withRole('primary'), timeout: 1_000 })).toBe('NO_INSTANCES')
  expect(net.now() - startedAt).toBeLessThan(500)
})

test('a client with via does not send an operation for another node to the forwarded node', async () => {
  await start('a')
  const client = await net.client({ via: 'a' })
  const recentStats = (node: string) =>
    net.run(client.stub<{ recent(): unknown }>('shoal.node', { nodes: [node], retries: 0 }).recent())
  await expect(recentStats('seed')).rejects.toMatchObject({ code: 'NO_INSTANCES' })
  expect(await recentStats('a')).toBeInstanceOf(Array)
})

test('a client with via refuses a series of calls for another node without a delay', async () => {
  await start('a')
  const client = await net.client({ via: 'seed' })
  const startedAt = net.now()
  for (let i = 0; i < 100; i++) expect(await who(client)).toBe('NO_INSTANCES')
  expect(net.now() - startedAt).toBeLessThan(50)
})

test('a call finds the new instance of a deploy directly after another call was refused', async () => {
  const old = await start('old')
  const client = await net.client({ seeds: ['new', 'seed'] })
  const node = await net.node({ name: 'new', seeds: ['seed'] })
  await net.settled()
  await expect(net.run(client.stub<Shop>('shop', { retries: 0 }).added())).rejects.toMatchObject({ code: 'NO_METHOD' })
  await node.provide('shop', handlersOf('new'))
  await net.run(old.registration.stop())
  await net.until(() => net.nodes().every((each) => each.getInstances('shop').some(({ node }) => node === 'new')))
  expect(await who(client)).toBe('new')
})

test('a non-idempotent call that may have run is not repeated on an instance that is newer than the view', async () => {
  const old = await net.node({ name: 'old' })
  await old.provide('shop', { record: () => net.sleep(60_000) })
  await net.settled()
  const client = await net.client({ seeds: ['seed'] })
  const failure = client
    .stub<Shop>('shop', { retries: 0 })
    .record()
    .catch((error) => error)
  await start('new')
  net.crash(old)
  expect(await net.run(failure)).toMatchObject({ executed: 'maybe' })
  expect(recorded).toEqual([])
})

test('an idempotent call fails over to an instance that is newer than the view', async () => {
  const old = await net.node({ name: 'old' })
  await old.provide('shop', { who: () => net.sleep(60_000) })
  await net.settled()
  const client = await net.client({ seeds: ['seed'] })
  const answer = client.stub<Shop>('shop', { retries: 0, idempotent: true }).who()
  await start('new')
  net.crash(old)
  expect(await net.run(answer)).toBe('new')
})

test.each([1, 20])('%i one-way calls reach the new instance in a deploy, even if the client closes', async (count) => {
  const old = await start('old', { stop: () => net.sleep(4_000) })
  const client = await net.client({ seeds: ['seed'] })
  await who(client)
  await start('new')
  const stopped = old.registration.stop()
  await net.advance(500)
  for (let i = 0; i < count; i++) await net.run(client.stub<Shop>('shop', { oneWay: true }).record())
  await net.run(client.close())
  await net.run(stopped)
  expect(recorded).toEqual(Array(count).fill('new'))
})

test('a call that waits for a new view can be cancelled', async () => {
  await start('a')
  const client = await net.client()
  await net.advance(300)
  net.partition([client])
  const controller = new AbortController()
  const answer = client.stub<Shop>('shop', { retries: 0, version: '^9', signal: controller.signal }).who()
  const code = answer.catch((error) => error.code)
  await net.advance(100)
  controller.abort()
  expect(await net.run(code, { timeout: 1 })).toBe('CANCELLED')
})
