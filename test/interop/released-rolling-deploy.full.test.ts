/** A rolling deploy from each supported release to this version and back, under load, with real sockets and a key. */
import { randomBytes } from 'node:crypto'
import { expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, type Shoal, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

type Build = Shoal & Pick<typeof current, 'stream'>

interface Replica {
  readonly name: string
  /** Finishes the requests of this replica, as a web server does, and then shuts its node down. */
  stop(): Promise<void>
}

const TIMEOUT_MS = 60_000
const KINDS = ['call', 'stream', 'event'] as const
const ITEMS = Array.from({ length: 20 }, (_, index) => ({ index, note: 'é'.repeat(100) }))
/** Every tenth call is large enough to be sent in fragments. */
const receiptOf = (serial: number): Buffer => Buffer.alloc(serial % 10 === 0 ? 200_000 : 10, serial)

/** Each replica provides the service, subscribes to the event, and sends requests of every kind without a pause. */
class Shop {
  readonly failures: unknown[] = []
  /** Each request is named `<kind> <sender> <serial number>`. */
  readonly sent: string[] = []
  readonly handled: string[] = []
  /** Contains `<kind> <sender> <receiver>` once such a request has been handled. */
  readonly routes = new Set<string>()
  readonly #keys = [randomBytes(32)]
  readonly #nodes = new Set<current.ShoalNode>()

  async start({ createNode, defineService, method, stream }: Build, name: string): Promise<Replica> {
    const seeds = [...this.#nodes].map(({ address }) => address)
    const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', name, keys: this.#keys, seeds })
    this.#nodes.add(node.on('fault', () => {}))
    const Payments = defineService(
      'payments',
      { version: '1.0.0' },
      {
        pay: method<[request: string, receipt: Buffer], Buffer>({ timeout: TIMEOUT_MS }),
        list: stream<[request: string], unknown>({ timeout: TIMEOUT_MS }),
      },
    )
    const handle = (request: unknown): void => {
      this.handled.push(String(request))
      this.routes.add(String(request).replace(/\d+$/, name))
    }
    await node.provide(Payments, {
      pay(request, receipt) {
        handle(request)
        return receipt
      },
      async *list(request) {
        handle(request)
        yield* ITEMS
      },
    })
    await node.subscribe('paid', handle, { group: 'ledger', retries: 3 })

    const payments = node.stub(Payments, { localFirst: false })
    const senders = {
      async call(request: string, serial: number) {
        expect(receiptOf(serial).equals(await payments.pay(request, receiptOf(serial)))).toBe(true)
      },
      async stream(request: string) {
        const items: unknown[] = []
        for await (const item of payments.list(request)) items.push(item)
        expect(items).toEqual(ITEMS)
      },
      async event(request: string) {
        expect(await node.publish('paid', request, { localFirst: false, timeout: TIMEOUT_MS })).toBe(1)
      },
    }
    let isStopping = false
    const loops = KINDS.map(async (kind) => {
      for (let serial = 0; !isStopping; serial++) {
        const request = `${kind} ${name} ${serial}`
        this.sent.push(request)
        await senders[kind](request, serial).catch((error: unknown) => this.failures.push([request, error]))
        await new Promise(setImmediate) // Local requests alone would keep the sockets from being read.
      }
    })
    const stopLoad = (): Promise<unknown> => {
      isStopping = true
      return Promise.all(loops)
    }
    onTestFinished(async () => void (await Promise.all([stopLoad(), node.close()])))
    const stop = async (): Promise<void> => {
      await stopLoad()
      this.#nodes.delete(node)
      await node.shutdown()
    }
    return { name, stop }
  }

  /** Waits until every replica has handled each kind of request from every other replica. */
  async untilConnected(replicas: readonly Replica[]): Promise<void> {
    const names = replicas.map(({ name }) => name)
    const pairs = names.flatMap((from) => names.filter((to) => to !== from).map((to) => `${from} ${to}`))
    const isConnected = (): boolean => pairs.every((pair) => KINDS.every((kind) => this.routes.has(`${kind} ${pair}`)))
    await until(`${names.join(', ')} exchange requests`, () => isConnected() || this.failures.length > 0)
    expect(this.failures).toEqual([])
  }
}

for (const release of WIRE_RELEASES)
  it.skipIf(!isInHistory(release))(
    `a rolling deploy from ${release} and back fails no call, stream or event`,
    async () => {
      const released = (await importRelease(release)) as Build
      const shop = new Shop()
      const replicas = [await shop.start(released, 'old-a'), await shop.start(released, 'old-b')]
      const steps = [
        () => shop.start(current, 'new-a'),
        () => shop.start(current, 'new-b'),
        () => shop.start(released, 'back-a'),
        () => shop.start(released, 'back-b'),
      ]
      for (const startNext of steps) {
        replicas.push(await startNext())
        await shop.untilConnected(replicas)
        await replicas.shift()?.stop()
      }
      await replicas.shift()?.stop()
      const sentSoFar = [...shop.sent]
      await until('every request has been handled', () => {
        const handled = new Set(shop.handled)
        return shop.failures.length > 0 || sentSoFar.every((request) => handled.has(request))
      })
      await replicas.shift()?.stop()

      expect(shop.failures).toEqual([])
      // An event can be delivered again, but a call or a stream runs only once.
      const callsOf = (requests: readonly string[]): string[] =>
        requests.filter((each) => !each.startsWith('event')).sort()
      expect(callsOf(shop.handled)).toEqual(callsOf(shop.sent))
    },
  )
