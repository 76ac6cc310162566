/** What happens to a handler when its Nest subscriber leaves, in virtual time. */
import { setImmediate } from 'node:timers/promises'
import {
  concat,
  defer,
  firstValueFrom,
  from,
  Subject,
  switchMap,
  TimeoutError,
  timeout,
  VirtualTimeScheduler,
} from 'rxjs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { type CallContext, currentCall, defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { ShoalClient, ShoalServer } from '../../../src/nestjs/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const VERSION = { version: '1.0.0' }
const Back = defineService('back', VERSION, {
  step: method<[name: string], string>(),
  follow: stream<[], never>({ timeout: Number.POSITIVE_INFINITY }),
})

const call = (): CallContext => currentCall() as CallContext

describe.each(['local', 'remote'])('with a %s provider', (place) => {
  let net: TestNetwork
  let host: ShoalNode
  let client: ShoalClient
  /** What the nested calls have done. Each takes 500 ms. */
  let log: string[]

  beforeEach(async () => {
    net = createTestNetwork({ seed: 1, latencyMs: 1 })
    const [web, back] = [await net.node(), await net.node()]
    host = place === 'local' ? web : await net.node()
    client = new ShoalClient({ node: web })
    await client.connect()
    log = []
    await back.provide(Back, {
      async step(name) {
        const hasSlept = await back.clock.sleep(500, { signal: call().signal })
        log.push(`${name} ${hasSlept ? 'done' : 'cancelled'}`)
        return name
      },
      // biome-ignore lint/correctness/useYield: the feed is quiet
      async *follow() {
        await back.clock.sleep(3_600_000, { signal: call().signal })
        log.push('feed closed')
      },
    })
  })
  afterEach(() => net.close())

  async function serve(handler: () => unknown): Promise<void> {
    const server = new ShoalServer({ node: host })
    server.addHandler('shop.buy', async () => handler())
    await net.run(new Promise((resolve) => server.listen(resolve)))
  }

  /** Sends a request with the operator `timeout`, which expires after 100 ms. Then lets 2 s pass. */
  async function timeOut(): Promise<void> {
    await net.settled()
    const scheduler = new VirtualTimeScheduler()
    const answer = firstValueFrom(client.send('shop.buy', {}).pipe(timeout(1, scheduler)))
    await net.advance(100)
    scheduler.flush()
    await expect(answer).rejects.toThrow(TimeoutError)
    await net.advance(2_000)
  }

  async function checkout(): Promise<string> {
    const { signal } = call()
    await host.stub(Back).step('charge')
    log.push(`aborted: ${signal.aborted}`)
    return host.stub(Back).step('seat')
  }
  const FINISHED = ['charge done', 'aborted: true', 'seat done']

  it('a Nest handler sees its signal aborted after an rxjs timeout, and its calls continue', async () => {
    await serve(checkout)
    await timeOut()
    expect(log).toEqual(FINISHED)
    expect(host.inspect().rpc.handlers).toMatchObject({ inFlight: 0, cancelledRunning: 0 })
  })

  it('an Observable runs until its first value', async () => {
    const inner = new ShoalClient({ node: host })
    await serve(() => inner.send('back.step', 'charge').pipe(switchMap(() => inner.send('back.step', 'seat'))))
    await timeOut()
    expect(log).toEqual(['charge done', 'seat done'])
    expect(host.inspect().rpc.handlers.inFlight).toBe(0)
  })

  it('an Observable whose steps emit undefined runs to its end', async () => {
    const step = (name: string) => defer(async () => void (await host.stub(Back).step(name)))
    await serve(() => concat(step('charge'), step('seat'), step('mail')))
    await timeOut()
    expect(log).toEqual(['charge done', 'seat done', 'mail done'])
  })

  it.each<[string, () => unknown, string[]]>([
    ['closes the feed that it relays', () => from(host.stub(Back).follow()), ['feed closed']],
    ['makes no later call, which would lack its headers', () => defer(checkout), ['charge cancelled']],
  ])('an Observable without a deadline %s', async (_what, handler, expected) => {
    client = new ShoalClient({ node: client.unwrap<ShoalNode>(), call: { timeout: Number.POSITIVE_INFINITY } })
    await serve(handler)
    await timeOut()
    expect(log).toEqual(expected)
  })

  it('a handler that is wrapped in an Observable, as by an interceptor, keeps the headers of its call', async () => {
    client = new ShoalClient({ node: client.unwrap<ShoalNode>(), call: { headers: { tenant: 'acme' } } })
    await serve(() => defer(() => checkout().then(() => log.push(`${currentCall()?.headers['tenant']}`))))
    await timeOut()
    expect(log).toEqual([...FINISHED, 'acme'])
  })

  it.each([
    ['at its deadline', 5_000, true],
    ['at once if it has no deadline', Number.POSITIVE_INFINITY, false],
  ])('a quiet Observable is unsubscribed %s', async (_when, timeoutMs, isKept) => {
    client = new ShoalClient({ node: client.unwrap<ShoalNode>(), call: { timeout: timeoutMs } })
    const feed = new Subject()
    await serve(() => feed)
    await timeOut()
    expect(feed.observed).toBe(isKept)
    await net.advance(3_000)
    expect([feed.observed, host.inspect().rpc.handlers.inFlight]).toEqual([false, 0])
  })

  it('the calls of an ordinary method continue too', async () => {
    await host.provide(defineService('shop', VERSION, { buy: method<[data: object], string>() }), { buy: checkout })
    await timeOut()
    expect(log).toEqual(FINISHED)
  })

  it('a call that gets the signal of its handler is cancelled', async () => {
    await serve(() =>
      host
        .stub(Back)
        .$with({ signal: call().signal })
        .step('poll')
        .catch(() => 'no job'),
    )
    await timeOut()
    expect(log).toEqual(['poll cancelled'])
  })

  it('an ordinary stream is cancelled together with its calls, even before its first item', async () => {
    await host.provide(defineService('shop', VERSION, { buy: stream<[data: object], string>() }), {
      async *buy() {
        yield await checkout()
      },
    })
    await timeOut()
    expect(log).toEqual(['charge cancelled'])
  })

  it('a Nest handler that has sent a response is cancelled together with its calls', async () => {
    await serve(async function* () {
      yield 'accepted'
      yield await checkout()
    })
    await net.settled()
    const subscription = client.send('shop.buy', {}).subscribe()
    await net.advance(100)
    subscription.unsubscribe()
    // After a single response, the client cancels on the next turn of the real event loop.
    await setImmediate()
    await net.advance(2_000)
    expect(log).toEqual(['charge cancelled'])
  })

  it('a shutdown waits for a Nest handler whose subscriber has left', async () => {
    await serve(async () => {
      for (let step = 0; step < 10; step++) await host.stub(Back).step('step')
    })
    await timeOut()
    await net.run(host.shutdown({ drain: 20_000 }))
    expect(log).toEqual(Array.from({ length: 10 }, () => 'step done'))
  })
})
