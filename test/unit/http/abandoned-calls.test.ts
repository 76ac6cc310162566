/** What happens to a handler, and to the work that it starts, when its HTTP client leaves. In virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import {
  type CallContext,
  currentCall,
  defineService,
  method,
  RpcError,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { keyedState, memoryStore } from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const VERSION = { version: '1.0.0' }
const input = z.void()
const Front = defineService('front', VERSION, {
  post: method({ http: 'POST /post', input }),
  put: method({ http: 'PUT /put', input, idempotent: true }),
  claim: method({ http: 'GET /claim', input, idempotent: false }),
  read: method({ http: 'GET /read', input }),
  upload: method({ http: 'POST /upload', input, upload: true }),
  answer: stream({ http: 'POST /answer', input, output: z.unknown() }),
})
const Back = defineService('back', VERSION, {
  step: method<[name: string, ms: number]>({ timeout: 60_000 }),
  follow: stream<[], never>({ timeout: Number.POSITIVE_INFINITY }),
})
const Ledger = defineService('ledger', VERSION, { book: method() })

const call = (): CallContext => currentCall() as CallContext

async function readAll(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _item of items);
}

describe.each(['local', 'remote'])('with a %s provider', (place) => {
  let net: TestNetwork
  let web: ShoalNode
  let host: ShoalNode
  let back: ShoalNode
  /** What the nested calls have done. */
  let log: string[]
  let faults: unknown[]

  beforeEach(async () => {
    net = createTestNetwork({ seed: 1, latencyMs: 1 })
    web = await net.node()
    back = await net.node()
    host = place === 'local' ? web : await net.node()
    log = []
    faults = []
    host.on('fault', (fault) => faults.push((fault as RpcError).reason))
    await back.provide(Back, {
      async step(name, ms) {
        const hasSlept = await back.clock.sleep(ms, { signal: call().signal })
        log.push(`${name} ${hasSlept ? 'done' : 'cancelled'}`)
      },
      async *follow() {
        await back.clock.sleep(Number.POSITIVE_INFINITY, { signal: call().signal })
        log.push('feed cancelled')
        yield* []
      },
    })
  })
  afterEach(() => net.close())

  /** Runs `work` as the handler of every route. */
  async function provide(work: () => unknown, options = {}) {
    const run = async (): Promise<void> => void (await work())
    const handlers = {
      post: run,
      put: run,
      claim: run,
      read: run,
      async upload(_input: unknown, bytes: AsyncIterable<Uint8Array>) {
        await readAll(bytes)
        await run()
      },
      async *answer() {
        yield await run()
      },
    }
    const registration = await net.run(host.provide(Front, handlers, options))
    await net.settled()
    return registration
  }

  /** Sends a request, and disconnects after 100 ms. */
  async function leave(route = 'POST /post', body: RequestInit['body'] = route === 'POST /upload' ? 'bytes' : null) {
    const [verb = '', path] = route.split(' ')
    const client = new AbortController()
    const init = { method: verb, body, signal: client.signal, duplex: 'half' } as const
    void createGateway(web, [Front]).fetch(new Request(`http://shop.test${path}`, init))
    await net.advance(100)
    client.abort()
    await net.advance(10)
  }

  async function checkout(): Promise<void> {
    await host.stub(Back).step('charge', 500)
    await host.stub(Back).step('seat', 10)
  }

  const handlerStats = () => host.inspect().rpc.handlers

  it.each(['POST /post', 'PUT /put', 'GET /claim', 'POST /upload'])(
    'the handler of %s sees its signal aborted, and its running and later calls continue',
    async (route) => {
      let signal: AbortSignal | undefined
      await provide(() => {
        signal = call().signal
        return checkout()
      })
      await leave(route)
      expect(signal?.reason).toMatchObject({ code: 'CANCELLED', message: expect.stringContaining('stopped waiting') })
      await net.advance(1_000)
      expect(log).toEqual(['charge done', 'seat done'])
      expect(handlerStats()).toMatchObject({ inFlight: 0, cancelledRunning: 0 })
    },
  )

  it.each(['GET /read', 'POST /answer'])('the handler of %s is cancelled together with its calls', async (route) => {
    await provide(checkout)
    await leave(route)
    await net.advance(1_000)
    expect(log).toEqual(['charge cancelled'])
  })

  it('a caller that aborts its own signal cancels the calls of the same method', async () => {
    await provide(checkout)
    const caller = new AbortController()
    const posted = web.stub(Front).$with({ signal: caller.signal }).post()
    void net.sleep(100).then(() => caller.abort())
    await expect(net.run(posted)).rejects.toMatchObject({ code: 'CANCELLED' })
    await net.advance(1_000)
    expect(log).toEqual(['charge cancelled'])
  })

  it('a relayed long poll that gets the signal of its handler is cancelled, and so are its own calls', async () => {
    await back.provide(Ledger, { book: () => back.stub(Back).step('poll', 20_000) })
    await provide(() => host.stub(Ledger).$with({ signal: call().signal }).book())
    await leave()
    expect(log).toEqual(['poll cancelled'])
  })

  it('a call that the handler does not await is still sent', async () => {
    host = await net.node({ useOutgoing: [(_call, next) => net.sleep(5).then(next)] })
    if (place === 'local') web = host
    await provide(async () => {
      await net.sleep(200)
      void host.stub(Back).step('receipt', 10)
    })
    await leave()
    await net.advance(1_000)
    expect(log).toEqual(['receipt done'])
  })

  it.each([
    ['POST /post', { isPaid: true }],
    ['GET /read', undefined],
  ])('the waiting update of %s leaves the state %o', async (route, expected) => {
    const rows = memoryStore()
    const store = { ...rows, load: (key: string) => net.sleep(500).then(() => rows.load(key)) }
    const orders = keyedState<{ isPaid: boolean }>(host, Front, { store })
    await provide(() => orders.update('order', () => ({ isPaid: true })))
    await leave(route)
    await net.advance(2_000)
    expect(await net.run(orders.get('order'))).toEqual(expected)
  })

  describe.each([
    ['before', 0],
    ['after', 200],
  ])('a call that begins %s the client leaves', (_when, delayMs) => {
    let bookings: number
    let failure: RpcError | undefined
    const book = async (): Promise<void> => {
      await net.sleep(delayMs)
      await host
        .stub(Ledger)
        .book()
        .catch((error: RpcError) => (failure = error))
    }
    beforeEach(() => {
      bookings = 0
      failure = undefined
    })

    it('does not wait for a service without an instance', async () => {
      await provide(book)
      await leave()
      await net.advance(150)
      expect(failure?.code).toBe(delayMs === 0 ? undefined : 'NO_INSTANCES')
      await net.run(back.provide(Ledger, { book: () => void bookings++ }))
      await net.advance(5_000)
      expect([bookings, failure]).toMatchObject([0, { code: 'NO_INSTANCES', executed: 'no' }])
    })

    it('does not wait for a service whose database is down', async () => {
      await back.provide(Ledger, {
        book() {
          if (bookings++ === 0) throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
        },
      })
      await provide(book)
      await leave()
      await net.advance(5_000)
      expect([bookings, failure]).toMatchObject([1, { code: 'UNAVAILABLE', attempts: [{ node: back.name }] }])
    })

    it('waits for a service that is only busy', async () => {
      await back.provide(Ledger, { book: () => net.sleep(1_000).then(() => void bookings++) }, { maxInFlight: 1 })
      await provide(book)
      void back.stub(Ledger).book()
      await leave()
      await net.advance(5_000)
      expect([bookings, failure]).toEqual([2, undefined])
    })
  })

  it('a handler does not begin if its client leaves while middleware runs', async () => {
    await provide(checkout, { use: [(_call: unknown, next: () => unknown) => net.sleep(500).then(next)] })
    await leave()
    await net.advance(2_000)
    expect([log, handlerStats().inFlight]).toEqual([[], 0])
  })

  it('an upload that its client cuts off fails in the handler', async () => {
    await provide(checkout)
    await leave('POST /upload', new ReadableStream({ start: (body) => body.enqueue(new Uint8Array(10)) }))
    await net.advance(2_000)
    expect([log, handlerStats().inFlight]).toEqual([[], 0])
  })

  it('a handler keeps its slot and its deadline, and is overdue only 10 s after that deadline', async () => {
    await provide(async () => {
      await host.stub(Back).step('slow', 25_000)
      await host
        .stub(Back)
        .step('late', 25_000)
        .catch(() => new Promise(() => {}))
    })
    await leave()
    await net.advance(39_000)
    expect([log, faults, handlerStats().inFlight]).toEqual([['slow done', 'late cancelled'], [], 1])
    await net.advance(2_000)
    expect([faults, handlerStats().inFlight]).toEqual([['handler-overdue'], 0])
  })

  it('an upload, which has no deadline, loses its slot and its nested feed after 40 s', async () => {
    await provide(() => readAll(host.stub(Back).follow()))
    await leave('POST /upload')
    await net.advance(39_000)
    expect([log, handlerStats().inFlight]).toEqual([[], 1])
    await net.advance(2_000)
    expect([log, handlerStats()]).toMatchObject([['feed cancelled'], { inFlight: 0, overdue: 0, cancelledRunning: 0 }])
  })

  it.each([...new Set(['provider', place === 'local' ? 'provider' : 'gateway'])])(
    'a handler finishes although its %s shuts down',
    async (role) => {
      await provide(async () => {
        await host.stub(Back).step('charge', 5_000)
        await host.stub(Back).step('seat', 10)
      })
      await leave()
      await net.run((role === 'provider' ? host : web).shutdown({ drain: 20_000 }))
      await net.advance(6_000)
      expect(log).toEqual(['charge done', 'seat done'])
    },
  )
})
