/** Tests the spans that nodes create for calls, streams and events. */
import { context, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method, type ShoalNode } from '../../../src/index.ts'
import { keepOne } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { RecordedSpans } from '../../support/observability/recorded-spans.ts'

const recorded = new RecordedSpans()
const { tracer } = recorded

beforeAll(() => void context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable()))
afterAll(() => context.disable())

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(async () => {
  recorded.reset()
  await net.close()
})

const start = (name: string): Promise<ShoalNode> => net.node({ name, tracer })

describe('OpenTelemetry spans', () => {
  it('a call through three nodes is one trace that includes the spans of handlers', async () => {
    const [web, orders, stock] = await Promise.all([start('web'), start('orders'), start('stock')])
    await net.run(stock.provide('stock', { take: () => net.sleep(5) }))
    const place = async (): Promise<unknown> => {
      await net.sleep(1)
      return tracer.startActiveSpan('reserve', async (span) => {
        await orders.callCb('stock', 'take', [])
        span.end()
      })
    }
    await net.run(orders.provide('orders', { place }))
    await net.settled()
    await net.run(web.callCb('orders', 'place', []))
    expect(recorded.tree()).toEqual([
      'CLIENT stock/take > SERVER stock/take',
      'INTERNAL reserve > CLIENT stock/take',
      'SERVER orders/place > INTERNAL reserve',
      'CLIENT orders/place > SERVER orders/place',
      ' > CLIENT orders/place',
    ])
    expect(recorded.traces).toBe(1)
    expect(recorded.all[0]?.attributes).toEqual({
      'rpc.system.name': 'shoal',
      'rpc.method': 'stock/take',
      'rpc.status_code': 'OK',
      'shoal.caller': 'orders',
    })
  })

  it('a client span has the service as its server address, even if no instance is running', async () => {
    const [web, api] = await Promise.all([start('web'), start('api')])
    await net.run(api.provide('users', { get: () => 1 }))
    await net.settled()
    await net.run(web.callCb('users', 'get', []))
    await expect(net.run(web.callCb('orders', 'place', []))).rejects.toMatchObject({ code: 'NO_INSTANCES' })
    expect(recorded.all.map(({ kind, attributes }) => [kind, attributes['server.address']])).toEqual([
      [SpanKind.SERVER, undefined],
      [SpanKind.CLIENT, 'users'],
      [SpanKind.CLIENT, 'orders'],
    ])
  })

  it('electing a worker, renewing its lease and handing it over create no spans', async () => {
    const nodes = await Promise.all([start('a'), start('b'), start('c')])
    for (const node of nodes)
      await net.run(keepOne(node, 'relay', ({ signal }) => new Promise((end) => signal.addEventListener('abort', end))))
    await net.advance(20_000)
    await net.run(nodes[0].shutdown())
    expect(recorded.tree()).toEqual([])
  })

  it('a typed error is named on both spans, and does not mark them as failed', async () => {
    const [web, api] = await Promise.all([start('web'), start('api')])
    const Users = defineService('users', { version: '1.0.0', errors: { NO_USER: z.string() } }, { get: method() })
    await net.run(api.provide(Users, { get: () => Promise.reject(Users.errors.NO_USER('7')) }))
    await net.settled()
    await expect(net.run(web.stub(Users).get())).rejects.toThrow()
    expect(recorded.all).toHaveLength(2)
    for (const { status, attributes } of recorded.all) {
      expect(status.code).toBe(SpanStatusCode.UNSET)
      expect([attributes['shoal.listed_error'], attributes['error.type']]).toEqual(['NO_USER', undefined])
    }
  })

  it('a consumer span names its group, if it has one', async () => {
    const [web, worker] = await Promise.all([start('web'), start('worker')])
    for (const options of [{ group: 'mail' }, {}]) await net.run(worker.subscribe('order.placed', () => {}, options))
    await net.settled()
    await net.run(web.publish('order.placed', 1))
    await net.advance(100)
    const consumers = recorded.all.filter(({ kind }) => kind === SpanKind.CONSUMER)
    expect(consumers.map(({ attributes }) => attributes['messaging.consumer.group.name']).sort()).toEqual([
      'mail',
      undefined,
    ])
  })

  it('the span of a retried call lists both nodes, and the span of a failed call has its error', async () => {
    const [web, one, two] = await Promise.all([start('web'), start('one'), start('two')])
    const fail = (): never => {
      throw new Error('out of stock')
    }
    for (const node of [one, two]) await net.run(node.provide('stock', { take: () => 1, fail }, { maxInFlight: 1 }))
    await net.settled()
    two.expose('other', { take: () => 1 })
    await net.run(web.call('other', 'take', [], { nodes: ['one', 'two'] }))
    await net.run(web.callCb('stock', 'fail', []).catch(() => {}))
    const [refused, served, retried, , failed] = recorded.all
    expect(refused).toMatchObject({ kind: SpanKind.SERVER, status: { code: SpanStatusCode.ERROR } })
    expect(served?.parentSpanContext?.spanId).toBe(retried?.spanContext().spanId)
    expect(retried?.attributes).toMatchObject({ 'shoal.nodes': ['one', 'two'], 'rpc.status_code': 'OK' })
    expect(failed?.status).toEqual({ code: SpanStatusCode.ERROR, message: expect.stringContaining('out of stock') })
    expect(failed?.attributes).toMatchObject({ 'error.type': 'REMOTE', 'shoal.executed': 'yes' })
  })

  it('the span of a stream ends after the last item, on an error, or when the reader stops', async () => {
    const [web, api] = await Promise.all([start('web'), start('api')])
    async function* feed(last: unknown): AsyncGenerator<unknown> {
      yield 1
      await net.sleep(1_000)
      if (last === undefined) throw new Error('out of items')
      yield last
    }
    await net.run(api.provide('news', { feed }))
    await net.settled()
    const called = () =>
      recorded.all
        .filter(({ kind }) => kind === SpanKind.CLIENT)
        .map(({ attributes, status }) => [attributes['rpc.status_code'], status.code])
    const whole = web.streamCb('news', 'feed', [2])
    await net.run(whole.next())
    await net.run(whole.next())
    expect(called()).toEqual([])
    await net.run(whole.next())
    expect(called()).toEqual([['OK', SpanStatusCode.UNSET]])
    const failing = web.streamCb('news', 'feed', [])
    await net.run(failing.next())
    await expect(net.run(failing.next())).rejects.toThrow('out of items')
    const left = web.streamCb('news', 'feed', [2])
    await net.run(left.next())
    await net.run(left.return())
    expect(called().slice(1)).toEqual([
      ['REMOTE', SpanStatusCode.ERROR],
      ['OK', SpanStatusCode.UNSET],
    ])
  })

  it('a local call is traced, and a malformed trace header starts a new trace', async () => {
    const web = await start('web')
    const active = (): string | undefined => trace.getActiveSpan()?.spanContext().traceId
    await net.run(web.provide('own', { active }))
    const traceId = await net.run(web.callCb('own', 'active', []))
    expect(traceId).toBe(recorded.all[0]?.spanContext().traceId)
    expect(recorded.tree()).toEqual(['CLIENT own/active > SERVER own/active', ' > CLIENT own/active'])
    const plain = await net.node({ name: 'plain' })
    await net.settled()
    recorded.reset()
    await net.run(plain.callCb('own', 'active', [], { headers: { traceparent: '00-zz' } }))
    expect(recorded.tree()).toEqual([' > SERVER own/active'])
  })

  it('unknown methods share one span name on both sides, and an exposed function gets its own name', async () => {
    const [web, shop] = await Promise.all([start('web'), start('shop')])
    await net.run(shop.provide('shop', { get: () => 1 }))
    shop.expose('stock', { count: () => 3 })
    await net.settled()
    for (let i = 0; i < 20; i++) await net.run(web.callCb('shop', `invented-${i}`, []).catch(() => {}))
    await net.run(web.callCb(`invented`, 'get', []).catch(() => {}))
    await net.run(web.call('stock', `invented`, [], { nodes: ['shop'] }).catch(() => {}))
    await net.run(web.callCb('shop', 'invented', [], { timeout: 0 }))
    await net.advance(10)
    const unknown = recorded.all
    expect(unknown).toHaveLength(45)
    expect(new Set(unknown.map(({ name, attributes }) => `${name} ${attributes['rpc.method']}`))).toEqual(
      new Set(['shoal _OTHER']),
    )
    expect(unknown[0]?.attributes['rpc.method_original']).toBe('shop/invented-0')
    recorded.reset()
    await net.run(web.call('stock', 'count', [], { nodes: ['shop'] }))
    await net.run(shop.close())
    await net.run(web.callCb('shop', 'get', []).catch(() => {}))
    expect(recorded.all.map(({ name, attributes }) => [name, attributes['rpc.method']])).toEqual([
      ['stock/count', 'stock/count'],
      ['stock/count', 'stock/count'],
      ['shop/get', 'shop/get'],
    ])
  })

  it('each attempt of a hedged or retried call has a server span under the one client span', async () => {
    const [web, one, two] = await Promise.all([start('web'), start('one'), start('two')])
    for (const node of [one, two]) await net.run(node.provide('stock', { slow: () => net.sleep(500) }))
    await net.settled()
    await net.run(web.callCb('stock', 'slow', [], { idempotent: true, hedge: 50 }))
    await net.advance(1_000)
    const below = (name: string): string => `CLIENT ${name} > SERVER ${name}`
    expect(recorded.tree().sort()).toEqual([' > CLIENT stock/slow', below('stock/slow'), below('stock/slow')])
    recorded.reset()
    const paused = await net.run(one.provide('shop', { get: () => 1 }, { paused: true }))
    const answer = web.remote('shop', 'get', [], { nodes: ['one'] })
    await net.advance(1_000)
    await net.run(paused.resume())
    await net.run(answer)
    const served = recorded.all.filter(({ kind }) => kind === SpanKind.SERVER)
    expect(served.length).toBeGreaterThan(1)
    expect(recorded.tree().sort()).toEqual([' > CLIENT shop/get', ...served.map(() => below('shop/get'))])
    expect(recorded.traces).toBe(1)
  })

  it('calls made by a stream handler or a one-way handler are children of its server span', async () => {
    const [web, api] = await Promise.all([start('web'), start('api')])
    const count = (): unknown => api.callCb('stock', 'count', [])
    async function* feed(): AsyncGenerator<unknown> {
      yield await count()
      await net.sleep(10)
      yield await count()
    }
    await net.run(api.provide('stock', { count: () => 3 }))
    await net.run(api.provide('news', { feed, count }))
    await net.settled()
    const items = web.streamCb('news', 'feed', [])
    for (let at = 0; at < 3; at++) await net.run(items.next())
    const counted = ['CLIENT stock/count > SERVER stock/count', 'SERVER news/feed > CLIENT stock/count']
    expect(recorded.tree().slice(0, 4)).toEqual([...counted, ...counted])
    recorded.reset()
    await net.run(web.callCb('news', 'count', [], { timeout: 0 }))
    await net.advance(100)
    expect(recorded.tree()).toEqual([
      ' > CLIENT news/count',
      'CLIENT stock/count > SERVER stock/count',
      'SERVER news/count > CLIENT stock/count',
      'CLIENT news/count > SERVER news/count',
    ])
  })

  it('an event has one producer span, and a linked consumer span for each handler', async () => {
    const [web, mailer, log] = await Promise.all([start('web'), start('mailer'), start('log')])
    const fail = (): never => {
      throw new Error('no paper')
    }
    log.on('fault', () => {})
    await net.run(mailer.subscribe('orders.placed', () => mailer.publish('mails.sent', 1), { group: 'mailer' }))
    await net.run(log.subscribe('orders.*', fail))
    await net.run(web.subscribe('mails.*', () => {}))
    await net.settled()
    await net.run(web.publish('orders.placed', { id: '42' }))
    await net.advance(100)
    expect(recorded.tree().sort()).toEqual([
      ' > PRODUCER publish orders.placed',
      'CONSUMER process orders.placed > PRODUCER publish mails.sent',
      'PRODUCER publish mails.sent > CONSUMER process mails.*',
      'PRODUCER publish orders.placed > CONSUMER process orders.*',
      'PRODUCER publish orders.placed > CONSUMER process orders.placed',
    ])
    const find = (name: string) => recorded.all.find((span) => span.name === name)
    const [sent, failed] = [find('publish orders.placed'), find('process orders.*')]
    const event = { 'messaging.system': 'shoal', 'messaging.destination.name': 'orders.placed' }
    expect(sent?.attributes).toEqual({
      ...event,
      'messaging.operation.name': 'publish',
      'messaging.operation.type': 'send',
    })
    expect(failed?.attributes).toMatchObject({
      ...event,
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.destination.template': 'orders.*',
      'error.type': 'REMOTE',
    })
    expect(failed?.status.code).toBe(SpanStatusCode.ERROR)
    expect(failed?.links.map((link) => link.context.spanId)).toEqual([sent?.spanContext().spanId])
  })

  it('a retried event has a consumer span for each attempt', async () => {
    const [web, mailer] = await Promise.all([start('web'), start('mailer')])
    for (const node of [web, mailer]) node.on('fault', () => {})
    let tries = 0
    const send = (): void => {
      if (++tries < 3) throw new Error('no paper')
    }
    await net.run(mailer.subscribe('orders.placed', send, { group: 'mailer', retries: 5 }))
    await net.settled()
    await net.run(web.publish('orders.placed', 1))
    await net.advance(60_000)
    const consumer = 'PRODUCER publish orders.placed > CONSUMER process orders.placed'
    expect(recorded.tree().sort()).toEqual([' > PRODUCER publish orders.placed', consumer, consumer, consumer])
  })
})
