/** Hooks and listeners run outside the request that triggered them, and nothing inherits the operator's token. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, detached, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { RecordedSpans } from '../../../support/observability/recorded-spans.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

describe('code that a request triggers', () => {
  const tenant = new AsyncLocalStorage<string>()
  let node: ShoalNode
  /** For each hook that has run: what it has inherited from the request. */
  let inherited: Record<string, string[]>

  const record = (hook: string) => (): void => {
    const found = [tenant.getStore(), detached(currentCall)?.headers['user']].filter((value) => value !== undefined)
    inherited[hook] = [...(inherited[hook] ?? []), ...found]
  }

  /** Runs `work` in a handler whose call has a header and a user's own async context. */
  async function inRequest(work: () => unknown): Promise<void> {
    const run = (): void => void tenant.run('acme', work)
    await net.run(node.provide('admin', { run }))
    await net.run(node.callCb('admin', 'run', [], { headers: { user: 'ada' } }))
    await net.advance(6_000)
  }

  beforeEach(async () => {
    inherited = {}
    node = await net.node({ name: 'shop' })
  })
  afterEach(() => tenant.disable())

  it('inherits the context if it is detached work', async () => {
    await inRequest(() => detached(record('detached')))
    expect(inherited).toEqual({ detached: ['acme', 'ada'] })
  })

  it('inherits nothing in an onDrain hook or in a listener of its signal', async () => {
    node.onDrain(({ signal }) => {
      record('drain')()
      signal.addEventListener('abort', record('resume'))
    })
    await inRequest(async () => {
      const options = { nodes: ['shop'] }
      await detached(() => node.call('shoal.node', 'drain', [null, { all: true }], options))
      await detached(() => node.call('shoal.node', 'resume', [null], options))
    })
    expect(inherited).toEqual({ drain: [], resume: [] })
  })

  it('inherits nothing in an onLeave hook, in a listener of its signal or in a stop hook', async () => {
    node.onLeave(({ signal }) => {
      record('leave')()
      signal.addEventListener('abort', record('handedOver'))
    })
    await net.run(node.provide('stock', {}, { stop: record('stop') }))
    await inRequest(() => node.leave())
    expect(inherited).toEqual({ leave: [], handedOver: [], stop: [] })
  })

  it('inherits nothing in the start hook, the health check and the stop hook of a service', async () => {
    const options = { start: record('start'), healthCheck: record('check'), stop: record('stop') }
    await inRequest(async () => {
      const stock = await node.provide('stock', {}, options)
      await net.sleep(5_500)
      await stock.stop()
    })
    expect(inherited).toEqual({ start: [], check: [], stop: [] })
  })

  it("inherits nothing in the listeners of a node's events", async () => {
    node.on('service', record('service'))
    node.on('fault', record('fault'))
    const stock = await net.run(node.provide('stock', {}))
    node.on('service', () => Promise.reject(new Error('a listener that causes a fault')))
    await inRequest(() => stock.setMeta({ shelf: 1 }))
    expect(inherited).toEqual({ service: [], fault: [] })
  })

  it('inherits nothing in a listener of the signal of a cancelled start hook', async () => {
    const start = ({ signal }: { signal: AbortSignal }): Promise<unknown> => {
      signal.addEventListener('abort', record('cancelled'))
      return node.clock.sleep(60_000, { signal })
    }
    const stock = await net.run(node.provide('stock', {}, { start, paused: true }))
    stock.resume().catch(() => {})
    await inRequest(() => stock.stop())
    expect(inherited).toEqual({ cancelled: [] })
  })
})

it("hooks and listeners that no call triggers keep the application's async context", async () => {
  const application = new AsyncLocalStorage<string>()
  const seen: Record<string, string | undefined> = {}
  const record = (hook: string) => (): void => {
    seen[hook] = application.getStore()
  }
  const node = await net.node()
  node.on('fault', record('fault'))
  node.onLeave(record('leave'))
  const main = async (): Promise<void> => {
    await node.provide('stock', {}, { start: record('start'), stop: record('stop') })
    node.report(new Error('a background error'))
    await node.shutdown()
  }
  await net.run(application.run('shop', main))
  application.disable()
  expect(seen).toEqual({ start: 'shop', fault: 'shop', leave: 'shop', stop: 'shop' })
})

it("an operator's token that a call sets itself is sent although outgoing middleware adds a header", async () => {
  const node = await net.node({
    useOutgoing: [
      (call, next) => {
        call.setHeader('user', 'ada')
        return next()
      },
    ],
  })
  await net.run(node.provide('echo', { headers: () => ({ ...currentCall()?.headers }) }))
  const headers = { 'shoal-operator-token': 'secret' }
  expect(await net.run(node.callCb('echo', 'headers', [], { headers }))).toEqual({ ...headers, user: 'ada' })
})

describe.each([
  ['without tracing', {}],
  ['with tracing', { tracer: new RecordedSpans().tracer }],
])("the operator's token, %s,", (_what, options) => {
  it('reaches authorize and middleware, but not their calls and events', async () => {
    const token = 'a-token-that-only-operators-know'
    const seen: Record<string, unknown[]> = {}
    const record = (where: string) => (): void => {
      const headers = currentCall()?.headers ?? {}
      seen[where] = [headers['shoal-operator-token'], headers['user']]
    }
    const audit = await net.node()
    await net.run(audit.provide('audit', { call: record('call'), detached: record('detached') }))
    await net.run(audit.subscribe('drained', record('event')))
    await net.run(audit.subscribe('drained', record('heldEvent'), { group: 'log', retries: 1 }))
    const worker: ShoalNode = await net.node({
      ...options,
      name: 'worker',
      operators: { tokens: [token] },
      authorize: ({ method }) => {
        if (method === 'drain') record('authorize')()
        return true
      },
      use: [
        async ({ method }, next) => {
          if (method !== 'drain') return next()
          record('middleware')()
          await worker.callCb('audit', 'call', [])
          await detached(() => worker.callCb('audit', 'detached', []))
          await worker.publish('drained')
          return next()
        },
      ],
    })
    await net.settled()
    const headers = { 'shoal-operator-token': token, user: 'ada' }
    await net.run(audit.call('shoal.node', 'drain', [], { nodes: ['worker'], headers }))
    await net.advance(1_000)
    const [withToken, withoutToken] = [token, undefined].map((value) => [value, 'ada'])
    expect(seen).toEqual({
      authorize: withToken,
      middleware: withToken,
      call: withoutToken,
      detached: withoutToken,
      event: withoutToken,
      heldEvent: withoutToken,
    })
  })
})
