/**
 * A gateway with a shared feed of prices, in virtual time. The instances store their prices together, but a handler is
 * notified only of the updates on its own instance, and does not notice that its key has moved.
 */
import { EventEmitter, once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import {
  type Contract,
  currentCall,
  defineService,
  type Registration,
  RpcError,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { EVENTS } from './feed-source.ts'

const RECONNECT_MS = 1_000

const watch = stream({
  http: { route: 'GET /:id', shared: true },
  input: z.object({ id: z.string() }),
  output: z.number(),
  key: ({ id }) => id,
  timeout: Number.POSITIVE_INFINITY,
})
const contract = defineService('prices', { version: '1.0.0' }, { watch })
export const Prices: Contract = contract

export interface PriceCall {
  readonly id: string
  readonly instance: string
  /** The latest price that the handler has sent. */
  price?: number
}

export interface Page {
  readonly id: string
  readonly prices: number[]
  /** The status of each error event. */
  readonly errors: number[]
  /** The request that is open, or undefined while the page waits to reconnect. */
  request?: Request | undefined
  leave(): void
}

export class PriceFeeds {
  readonly net: TestNetwork
  readonly web: ShoalNode
  readonly instances: Map<string, Registration> = new Map()
  /** The handlers that are running. */
  readonly calls: Set<PriceCall> = new Set()
  /** The number of handlers that have started. */
  starts = 0
  /** Returns how long a new handler takes to read the stored price. */
  readMs = (): number => 0
  readonly #gateway: ReturnType<typeof createGateway>
  readonly #prices = new Map<string, number>()
  readonly #notifications = new EventEmitter().setMaxListeners(0)

  static async create(seed = 1): Promise<PriceFeeds> {
    const net = createTestNetwork({ seed, latencyMs: 1 })
    onTestFinished(() => net.close())
    return new PriceFeeds(net, await net.node({ name: 'web' }))
  }

  private constructor(net: TestNetwork, web: ShoalNode) {
    this.net = net
    this.web = web.on('fault', () => {})
    this.#gateway = createGateway(web, [contract])
  }

  /** The gateway wakes its viewers in a turn of the real event loop. */
  async advance(ms = 50): Promise<void> {
    await this.net.advance(ms)
    await nextTurn()
  }

  /** Returns the instance that has the key, as the gateway sees it. */
  ownerOf(id: string): string | undefined {
    return this.web.getNodes(contract, { key: id })[0]
  }

  priceOf(id: string): number {
    return this.#prices.get(id) ?? 0
  }

  async start(name: string): Promise<void> {
    const node = await this.net.node({ name })
    node.on('fault', () => {})
    const provided = node.provide(contract, { watch: ({ id }) => this.#watch({ id, instance: name }) })
    this.instances.set(name, await this.net.run(provided))
  }

  async stop(name: string): Promise<void> {
    this.instances.delete(name)
    for (const node of this.net.nodes()) if (node.name === name) await this.net.run(node.shutdown())
  }

  /** Raises the stored price by 1, and notifies the handlers on one instance. */
  update(id: string, instance: string): void {
    this.#prices.set(id, this.priceOf(id) + 1)
    this.#notifications.emit(`${instance}/${id}`)
  }

  /** Fails the calls for a key on one instance, by default with a temporary error. */
  fail(id: string, instance: string, error: Error = new RpcError('UNAVAILABLE', 'down', { executed: 'no' })): void {
    this.#notifications.emit(`${instance}/${id}`, error)
  }

  /** Like an `EventSource`, a page reconnects after its response has ended. */
  open(id: string): Page {
    const left = new AbortController()
    const page: Page = { id, prices: [], errors: [], leave: () => left.abort() }
    void this.#follow(page, left.signal)
    return page
  }

  async #follow(page: Page, signal: AbortSignal): Promise<void> {
    do {
      page.request = new Request(`http://shop.test/${page.id}`, { headers: EVENTS, signal })
      for await (const chunk of (await this.#gateway.fetch(page.request)).body ?? []) {
        const text = Buffer.from(chunk).toString()
        for (const [, price] of text.matchAll(/^data: (\d+)$/gm)) page.prices.push(Number(price))
        for (const [, status] of text.matchAll(/^event: error\n.*"status":(\d+)/gm)) page.errors.push(Number(status))
      }
      page.request = undefined
    } while (await this.web.clock.sleep(RECONNECT_MS, { signal }))
  }

  async *#watch(call: PriceCall): AsyncGenerator<number> {
    const { signal: cancelled, drainSignal } = currentCall() as { signal: AbortSignal; drainSignal: AbortSignal }
    const signal = AbortSignal.any([cancelled, drainSignal])
    this.starts++
    this.calls.add(call)
    try {
      await this.web.clock.sleep(this.readMs(), { signal })
      while (!signal.aborted) {
        const notified = once(this.#notifications, `${call.instance}/${call.id}`, { signal }).catch(() => [])
        call.price = this.priceOf(call.id)
        yield call.price
        const [error] = await notified
        if (error !== undefined) throw error
      }
    } finally {
      this.calls.delete(call)
    }
  }
}
