/** Tests the async context in which local handlers and subscribers run. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { context, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { currentCall, type Middleware } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { RecordedSpans } from '../../../support/observability/recorded-spans.ts'
import { liveMegabytes } from '../../../support/observability/retained-heap.ts'

const storage = new AsyncLocalStorage<unknown>()
const read = (): unknown => storage.getStore() ?? 'empty'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(async () => {
  await net.close()
  storage.disable()
})

describe('a node that calls itself', () => {
  it('runs all kinds of handlers in an empty context', async () => {
    const seen: Record<string, unknown> = {}
    const record = (name: string): void => {
      seen[name] = read()
    }
    const use: Middleware[] = [
      (_call, next) => {
        record('middleware')
        return next()
      },
    ]
    const node = await net.node()
    const handlers = {
      record,
      async *list() {
        yield 1
        record('stream')
      },
      async put(items: AsyncIterable<unknown>) {
        for await (const _item of items) record('upload')
      },
    }
    await node.provide('audit', handlers, { use })
    await node.subscribe('paid', () => record('subscriber'))
    await node.subscribe('paid', () => record('group'), { group: 'mail', retries: 1 })
    async function* source(): AsyncGenerator<number> {
      record('source')
      yield 1
    }
    const work = async (): Promise<void> => {
      await node.callCb('audit', 'record', ['call'])
      await node.callCb('audit', 'record', ['oneWay'], { oneWay: true })
      await node.callCb('audit', 'put', [source()])
      for await (const _item of node.streamCb('audit', 'list', [])) record('reader')
      await node.publish('paid', 1)
      record('afterwards')
    }
    await net.run(storage.run('caller', work))
    await net.advance(100)
    const served = ['middleware', 'call', 'oneWay', 'upload', 'stream', 'subscriber', 'group']
    const own = { source: 'caller', reader: 'caller', afterwards: 'caller' }
    expect(seen).toEqual({ ...Object.fromEntries(served.map((name) => [name, 'empty'])), ...own })
  })

  it("gives a queued call neither its caller's context nor that of the call ahead", async () => {
    const node = await net.node()
    const take = async (): Promise<unknown> => {
      const found = read()
      storage.enterWith('handler')
      await net.sleep(10)
      return found
    }
    await node.provide('lock', { take }, { maxInFlight: 1 })
    const calls = ['a', 'b', 'c'].map((name) => storage.run(name, () => node.callCb('lock', 'take', [])))
    expect(await net.run(Promise.all(calls))).toEqual(['empty', 'empty', 'empty'])
  })

  it('passes on references, headers, the deadline and the cancellation', async () => {
    const node = await net.node({ local: 'reference' })
    const order = {}
    const seen: unknown[] = []
    const wait = (given: unknown): Promise<void> => {
      const call = currentCall()
      seen.push(given === order, call?.headers['tenant'], call?.remaining())
      call?.signal.addEventListener('abort', () => seen.push(read()))
      return net.sleep(100)
    }
    await node.provide('inner', { wait })
    await node.provide('outer', { wait: () => storage.run('outer', () => node.callCb('inner', 'wait', [order])) })
    const controller = new AbortController()
    const options = { headers: { tenant: 'acme' }, timeout: 700, signal: controller.signal }
    const call = node.callCb('outer', 'wait', [], options)
    storage.run('caller', () => controller.abort())
    await expect(net.run(call)).rejects.toMatchObject({ code: 'CANCELLED' })
    expect(seen).toEqual([true, 'acme', 700, 'empty'])
  })

  it.each([
    ['at once', {}],
    ['after an asynchronous authorize hook', { authorize: async () => true }],
  ])('admits the calls of handlers and stop hooks during a shutdown %s, and no others', async (_, options) => {
    const node = await net.node(options)
    const written: string[] = []
    const write = (text: string): Promise<unknown> => node.callCb('store', 'write', [text], { timeout: 300 })
    await node.provide(
      'store',
      { write: (text: string) => net.sleep(10).then(() => written.push(text)) },
      { maxInFlight: 1 },
    )
    const place = (): Promise<unknown> => net.sleep(500).then(() => Promise.all([write('first'), write('queued')]))
    await node.provide('orders', { place }, { stop: () => write('stop hook').then(() => {}) })
    const placed = node.callCb('orders', 'place', [])
    const timer = net.sleep(100).then(() => write('timer').catch(() => {}))
    await net.advance(10)
    await net.run(Promise.all([node.shutdown(), placed, timer]))
    expect(written).toEqual(['first', 'queued', 'stop hook'])
  })

  it('lets a health check reach its delisted service through another local handler', async () => {
    const node = await net.node()
    let isUp = false
    const ping = (): void => {
      if (!isUp) throw new Error('the database is down')
    }
    await node.provide('status', { check: () => node.callCb('db', 'ping', []) })
    const check = (): Promise<boolean> => node.callCb('status', 'check', [], { timeout: 200 }).then(() => true)
    await node.provide('db', { ping }, { healthCheck: { check, interval: 1_000 } })
    await net.advance(3_000)
    await expect(net.run(node.callCb('db', 'ping', [], { timeout: 100 }))).rejects.toMatchObject({ executed: 'no' })
    isUp = true
    await net.advance(3_000)
    await expect(net.run(node.callCb('db', 'ping', [], { timeout: 100 }))).resolves.toBeUndefined()
  })

  it("keeps a handler's spans in the trace of its caller with the option tracer", async () => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    onTestFinished(() => context.disable())
    const recorded = new RecordedSpans()
    const { tracer } = recorded
    const node = await net.node({ tracer })
    await node.provide('db', { find: () => tracer.startSpan('query').end() })
    const request = tracer.startSpan('request')
    await net.run(context.with(trace.setSpan(context.active(), request), () => node.callCb('db', 'find', [])))
    request.end()
    expect(recorded.traces).toBe(1)
    expect(recorded.tree()).toContain('SERVER db/find > INTERNAL query')
  })

  it('releases earlier calls when a handler schedules its own next call', async () => {
    const node = await net.node()
    const first = new WeakRef({})
    let ticks = 0
    const tick = (): void => {
      ticks++
      void net.sleep(10).then(() => node.callCb('clock', 'tick', [], { oneWay: true }).catch(() => {}))
    }
    await node.provide('clock', { tick })
    await storage.run(first.deref(), () => node.callCb('clock', 'tick', []))
    await net.advance(100)
    await new Promise(setImmediate) // A `WeakRef` keeps its target until the current task has ended.
    liveMegabytes()
    expect(ticks).toBeGreaterThan(5)
    expect(first.deref()).toBeUndefined()
  })
})
