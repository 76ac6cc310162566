/** The async context of the queries that handlers return, and of the stores that handlers set. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { currentCall, defineService, detached, stream } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

/** Records the tenant each time that it is started. */
class Query {
  readonly tenants: unknown[] = []

  // biome-ignore lint/suspicious/noThenProperty: an ORM query is a thenable
  then(resolve: (rows: unknown[]) => void): void {
    this.tenants.push(currentCall()?.headers['tenant'])
    resolve([])
  }

  async *[Symbol.asyncIterator]() {
    yield currentCall()?.headers['tenant']
  }
}

const headers = { tenant: 'north' }

describe.each(['local', 'remote'])('a %s handler', (placement) => {
  async function start(handler: () => unknown) {
    const net = createTestNetwork()
    const provider = await net.node()
    const caller = placement === 'local' ? provider : await net.node()
    await provider.provide('rows', { find: handler })
    await provider.subscribe('rows.changed', handler)
    await net.settled()
    return { net, caller, [Symbol.asyncDispose]: () => net.close() }
  }

  it('starts a returned query once, in the context of its call, one-way call or event', async () => {
    const query = new Query()
    await using cluster = await start(() => query)
    const { net, caller } = cluster
    await net.run(caller.callCb('rows', 'find', [], { headers }))
    await net.run(caller.callCb('rows', 'find', [], { headers, oneWay: true }))
    await net.run(caller.publish('rows.changed', 1, { headers }))
    await net.advance(100)
    expect(query.tenants).toEqual(['north', 'north', 'north'])
  })

  it('streams a query that is an async iterable, without awaiting the query', async () => {
    const query = new Query()
    await using cluster = await start(() => query)
    const first = await cluster.net.run(cluster.caller.streamCb('rows', 'find', [], { headers }).next())
    expect([first.value, query.tenants]).toEqual(['north', []])
  })

  it('starts a detached query only if an async function returns it', async () => {
    const query = new Query()
    await using cluster = await start(() => {
      expect(detached(() => query)).toBe(query)
      void detached(async () => query)
    })
    await cluster.net.run(cluster.caller.callCb('rows', 'find', [], { headers }))
    expect(query.tenants).toEqual(['north'])
  })

  it('passes the store of enterWith neither to its caller nor to a later call', async () => {
    const store = new AsyncLocalStorage<string>()
    await using cluster = await start(() => {
      const inherited = store.getStore()
      store.enterWith('handler')
      return inherited
    })
    const find = () => cluster.caller.callCb('rows', 'find', [])
    const request = async () => [await find(), await find(), store.getStore()]
    expect(await cluster.net.run(store.run('caller', request))).toEqual([undefined, undefined, 'caller'])
    store.disable()
  })
})

it.each<[string, () => Promise<unknown>, unknown]>([
  ['sends the stream that it resolves with', async () => Readable.from(['resolved']), { value: 'resolved' }],
  ['sends its own items if it resolves with a page', async () => ['page'], { value: 'own' }],
  ['fails the stream if it rejects', () => Promise.reject('down'), { code: 'REMOTE' }],
])('a returned promise that is also an async iterable %s', async (_name, start, expected) => {
  await using net = createTestNetwork()
  const node = await net.node()
  const Rows = defineService('rows', { version: '1.0.0' }, { list: stream<[], string>() })
  const items = {
    async *[Symbol.asyncIterator]() {
      yield 'own'
    },
  }
  await node.provide(Rows, { list: () => Object.assign(start(), items) })
  const first = node.stub(Rows).list()[Symbol.asyncIterator]().next()
  expect(await net.run(first.catch((error) => error))).toMatchObject(expected as object)
})
