/** Realistic documents between each supported release and this version, on loopback. */
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'

type Version = typeof current

const PATIENT = { timeout: 30_000 }

class Decimal {
  toJSON(): string {
    return '394.69'
  }
}

function orderWith(total: unknown): unknown {
  return {
    id: 2n ** 62n + 5n,
    customer: { name: 'Zoë Łukasiewicz', email: 'zoe@example.com', bornAt: new Date('1961-04-12T06:07:00.250Z') },
    items: Array.from({ length: 200 }, (_, i) => ({
      sku: `SKU-${104_200 + i}`,
      title: ['Paper filters, pack of 100', 'Кофемолка со стальными жерновами', '磁器のカップ ☕'][i % 3],
      price: 4.99 + i,
      tags: ['kitchen', i % 2 === 0 ? 'sale' : ''],
      shippedAt: i % 2 === 0 ? null : new Date(1_700_000_000_000 + i),
    })),
    coupons: new Set(['WINTER']),
    stock: new Map([['Köln', 3]]),
    notes: ['\ufeffimported from a CSV file', `${'cut in the middle of an emoji '.repeat(3)}\ud83d`, undefined],
    total,
  }
}

const sent = orderWith(new Decimal())
const received = orderWith('394.69')

describe.each(WIRE_RELEASES)('documents between release %s and this version', (release) => {
  const test = it.skipIf(!isInHistory(release))
  const nodes: current.ShoalNode[] = []
  let released: Version

  beforeAll(async () => {
    if (isInHistory(release)) released = (await importRelease(release)) as Version
  })
  afterEach(() => Promise.all(nodes.splice(0).map((node) => node.close())))

  async function start(version: Version, name: string): Promise<current.ShoalNode> {
    const seeds = nodes.map(({ address }) => address)
    const node = await version.createNode({ cluster: 'documents', bind: '127.0.0.1:0', name, seeds })
    nodes.push(node)
    return node
  }

  test.each(['this version', 'the release'])('arguments, results and items arrive when %s calls', async (calling) => {
    const provider = await start(calling === 'the release' ? current : released, 'provider')
    const caller = await start(calling === 'the release' ? released : current, 'caller')
    const arrived: unknown[] = []
    await provider.provide('orders', {
      place(order: unknown) {
        arrived.push(order)
        return sent
      },
      async *feed() {
        yield sent
      },
    })
    await caller.waitForServices(['orders'], PATIENT)
    // The first call is encoded before the handshake, and the second after it.
    for (let i = 0; i < 2; i++) arrived.push(await caller.callCb('orders', 'place', [sent]))
    for await (const item of caller.streamCb('orders', 'feed', [])) arrived.push(item)
    expect(arrived).toStrictEqual(new Array(5).fill(received))
  })

  test('a hedged call arrives at an instance of each version', async () => {
    const caller = await start(current, 'caller')
    const arrived = new Map<string, unknown>()
    const contractOf = ({ defineService, method }: Version) =>
      defineService('orders', { version: '1.0.0' }, { place: method<[unknown], void>({ idempotent: true }) })
    const providers = { current, released }
    for (const [name, version] of Object.entries(providers)) {
      const node = await start(version, name)
      await node.provide(contractOf(version), {
        place(order) {
          arrived.set(name, order)
          // The first instance does not answer, so the hedge goes to the other instance.
          return arrived.size === 1 ? new Promise<void>(() => {}) : undefined
        },
      })
    }
    await caller.waitForServices(['orders'], { ...PATIENT, min: 2 })
    // The first call opens both connections.
    for (let i = 0; i < 3; i++) {
      arrived.clear()
      await caller.stub(contractOf(current)).$with({ hedge: 1 }).place(sent)
      expect(Object.fromEntries(arrived)).toStrictEqual({ current: received, released: received })
    }
  })

  test('an event arrives at subscribers of both versions', async () => {
    const publisher = await start(current, 'publisher')
    const arrived: unknown[] = []
    for (const [name, version] of Object.entries({ current, released }))
      await (await start(version, name)).subscribe('order.placed', (data: unknown) => void arrived.push(data))
    await expect.poll(() => publisher.publish('order.placed', 'probe'), PATIENT).toBe(2)
    await publisher.publish('order.placed', sent)
    await expect.poll(() => arrived.filter((data) => data !== 'probe'), PATIENT).toStrictEqual([received, received])
  })
})
