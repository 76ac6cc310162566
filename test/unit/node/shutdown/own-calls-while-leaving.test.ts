/** What the handlers and stop hooks of a leaving node can still call on that node, and in which order the hooks run. */
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall, detached, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
let app: ShoalNode
let web: ShoalNode
afterEach(() => net.close())

async function start(): Promise<void> {
  net = createTestNetwork({ seed: 3, latencyMs: 1 })
  web = await net.node({ name: 'web' })
  app = await net.node({ name: 'app' })
}

function stockOf(node: ShoalNode): object {
  return {
    reserve: () => node.name,
    async *list() {
      yield node.name
    },
  }
}

function codeOf(error: { code: string }): string {
  return error.code
}

async function collect(items: AsyncIterable<unknown>): Promise<unknown[]> {
  const all = []
  for await (const item of items) all.push(item)
  return all
}

const reserve = (options = {}): Promise<unknown> => app.callCb('stock', 'reserve', [], options)

/** Runs `work` in a handler of `app`, 200 ms after `app` began to leave. Returns its result, or the code of its error. */
async function inHandlerDuringLeave(work: () => Promise<unknown>, atLeave = (): void => {}): Promise<unknown> {
  await app.provide('orders', { place: () => net.sleep(300).then(work).catch(codeOf) })
  await net.settled()
  const order = web.callCb('orders', 'place', [])
  await net.advance(100)
  const left = app.leave()
  atLeave()
  await net.run(left.then(() => app.close()))
  return net.run(order)
}

async function leaveMs(drain: number): Promise<number> {
  const startedAt = net.now()
  await net.run(app.leave({ drain }))
  return net.now() - startedAt
}

describe('a running handler of a leaving node', () => {
  it.each<[string, () => Promise<unknown>, unknown]>([
    ['callCb', () => reserve(), 'app'],
    ['remote', () => app.remote('stock', 'reserve', []), 'app'],
    ['a stub', async () => app.stub<{ reserve(): string }>('stock').reserve(), 'app'],
    ['a stream', () => collect(app.streamCb('stock', 'list', [])), ['app']],
    ['callCbAll', () => app.callCbAll('stock', 'reserve', []), [{ node: 'app', ok: true, value: 'app' }]],
    ['call', () => app.call('stock', 'reserve', []), 'app'],
    ['a key', () => reserve({ key: 'a' }), 'app'],
    ['its name and a version', () => reserve({ nodes: ['app'], version: '^1' }), 'app'],
    ['detached work', () => detached(reserve), 'app'],
    ['waitForServices and a call', () => app.waitForServices(['stock']).then(() => reserve()), 'app'],
  ])('reaches an idle service of that node through %s', async (_, work, expected) => {
    await start()
    await app.provide('stock', stockOf(app), { version: '1.0.0' })
    expect(await inHandlerDuringLeave(work)).toEqual(expected)
  })

  it('finishes a chain of three services, and waits for a concurrency slot on the way', async () => {
    await start()
    await app.provide('ledger', { write: () => net.sleep(50).then(() => 'written') }, { maxInFlight: 1 })
    await app.provide('stock', { reserve: () => net.sleep(50).then(() => app.callCb('ledger', 'write', [])) })
    const results = await inHandlerDuringLeave(() => Promise.all([reserve(), reserve(), reserve(), reserve()]))
    expect(results).toEqual(['written', 'written', 'written', 'written'])
  })

  it('reaches a service of that node from an event handler and from a stream handler', async () => {
    await start()
    const results: unknown[] = []
    await app.provide('stock', stockOf(app))
    await app.subscribe('paid', async () => results.push(await net.sleep(300).then(() => reserve())))
    await app.provide('orders', {
      async *follow() {
        yield 'first'
        yield await net.sleep(300).then(() => reserve())
      },
    })
    await net.settled()
    await net.run(web.publish('paid'))
    const items = collect(web.streamCb('orders', 'follow', []))
    await net.advance(100)
    await net.run(app.leave())
    expect([results, await items]).toEqual([['app'], ['first', 'app']])
  })

  it('prefers a healthy instance on another node', async () => {
    await start()
    for (const node of [app, web]) await node.provide('stock', stockOf(node))
    expect(await inHandlerDuringLeave(reserve)).toBe('web')
  })

  it('falls back to its own node when the other instance refuses the call', async () => {
    await start()
    const other = await net.node({ name: 'other' })
    for (const node of [app, other]) await node.provide('stock', stockOf(node))
    const work = (): Promise<unknown> => {
      void other.leave()
      return reserve()
    }
    expect(await inHandlerDuringLeave(work)).toBe('app')
  })

  it('falls back to its own node when the other instance lacks the method', async () => {
    await start()
    await app.provide('stock', stockOf(app))
    await web.provide('stock', { count: () => 0 })
    expect(await inHandlerDuringLeave(reserve)).toBe('app')
  })

  it('does not reach an instance that was paused before, or that its filters exclude', async () => {
    await start()
    await app.provide('stock', stockOf(app), { version: '1.0.0' })
    await (await app.provide('index', { find: () => 1 })).pause()
    const calls = (): Promise<unknown>[] => [
      app.callCb('index', 'find', []),
      reserve({ version: '^2' }),
      reserve({ nodes: ['nobody'] }),
    ]
    const codes = await inHandlerDuringLeave(() => Promise.all(calls().map((call) => call.catch(codeOf))))
    expect(codes).toEqual(['NO_INSTANCES', 'NO_INSTANCES', 'NO_INSTANCES'])
  })
})

describe('a leaving node', () => {
  it('refuses new work from other nodes and from its own process while a handler finishes', async () => {
    await start()
    await app.provide('stock', stockOf(app))
    let refused: Promise<unknown>[] = []
    const callFromOutside = (): void => {
      const calls = [reserve(), reserve({ nodes: ['app'] }), web.callCb('stock', 'reserve', [], { nodes: ['app'] })]
      refused = calls.map((call) => call.catch(codeOf))
    }
    expect(await inHandlerDuringLeave(reserve, callFromOutside)).toBe('app')
    expect(await Promise.all(refused)).toEqual(['NO_INSTANCES', 'DRAINING', 'DRAINING'])
  })

  it('ends at its drain timeout when handlers keep calling each other', async () => {
    await start()
    const again = (): Promise<unknown> => app.callCb('loop', 'again', [], { timeout: 0 }).catch(codeOf)
    await app.provide('loop', { again: () => net.sleep(100).then(again) }, { stop: () => {} })
    await again()
    const tookMs = await leaveMs(1_000)
    expect(tookMs).toBeGreaterThanOrEqual(1_000)
    expect(tookMs).toBeLessThan(3_000)
  })

  it('refuses calls to a drained service as usual after it has joined again', async () => {
    await start()
    await app.provide('stock', stockOf(app))
    await net.run(app.leave().then(() => app.join([])))
    await (await app.provide('stock', stockOf(app))).drain()
    await app.provide('orders', { place: () => reserve().catch(codeOf) })
    expect(await app.callCb('orders', 'place', [])).toBe('NO_INSTANCES')
  })
})

describe('the stop hooks of a leaving node', () => {
  it.each([5_000, 0])('run in reverse order and reach the services that still run, with drain %i', async (drain) => {
    await start()
    const log: string[] = []
    const names = ['ledger', 'stock', 'orders', 'hookless']
    for (const name of names) {
      const stop = async (): Promise<void> => {
        await net.sleep(100)
        const answers = await Promise.all(names.map((each) => app.callCb(each, 'name', []).catch(() => '-')))
        log.push(`${name}: ${answers.join(' ')} ${currentCall()}`)
      }
      await app.provide(name, { name: () => name }, name === 'hookless' ? {} : { stop })
    }
    await leaveMs(drain)
    expect(log).toEqual([
      'orders: ledger stock - hookless undefined',
      'stock: ledger - - hookless undefined',
      'ledger: - - - hookless undefined',
    ])
  })

  it('stop a service before the service that its start hook waited for', async () => {
    await start()
    let answer: unknown
    const stop = async (): Promise<void> => {
      answer = await net.sleep(10).then(() => reserve())
    }
    const orders = app.provide('orders', {}, { start: () => app.waitForServices(['stock']), stop })
    await net.run(Promise.all([orders, app.provide('stock', stockOf(app), { start: () => net.sleep(10), stop() {} })]))
    await leaveMs(5_000)
    expect(answer).toBe('app')
  })

  it('wait for a one-way call that an earlier hook made', async () => {
    await start()
    const log: string[] = []
    const write = (): Promise<unknown> => net.sleep(200).then(() => log.push('written'))
    await app.provide('ledger', { write }, { stop: () => log.push('stopped') })
    await app.provide('orders', {}, { stop: () => app.callCb('ledger', 'write', [], { timeout: 0 }) })
    await leaveMs(5_000)
    expect(log).toEqual(['written', 'stopped'])
  })

  it('keep their full 10 s each, and end within drain + 12 s even if one hangs', async () => {
    await start()
    const stopped: string[] = []
    const faults: string[] = []
    app.on('fault', ({ message }) => faults.push(message))
    await app.provide('hung', {}, { stop: () => new Promise(() => {}) })
    for (const name of ['a', 'b', 'c'])
      await app.provide(name, {}, { stop: () => net.sleep(9_000).then(() => stopped.push(name)) })
    expect(await leaveMs(1_000)).toBeLessThanOrEqual(13_001)
    expect(stopped).toEqual(['c', 'b', 'a'])
    expect(faults).toEqual([expect.stringContaining("the stop hook of 'hung' did not finish within 10000 ms")])
  })

  it('start at once, and once only, when the node is closed meanwhile', async () => {
    await start()
    const started: string[] = []
    for (const name of ['a', 'b', 'c']) await app.provide(name, {}, { stop: () => net.sleep(started.push(name) * 500) })
    const left = app.leave()
    await net.until(() => started.length > 0)
    const closed = app.close()
    await net.advance(1)
    expect(started).toEqual(['c', 'b', 'a'])
    await net.run(Promise.all([left, closed]))
    expect(started).toHaveLength(3)
  })
})
