/**
 * Publishes orders to a group with `retries` while its subscribers crash, leave, throw and are partitioned, and while
 * packets are lost. Every order must be handled, and a duplicate delivery must carry the ID of the first. `SEED=7` runs
 * one seed.
 */

import { afterAll, expect, it } from 'vitest'
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import type { EventDelivery, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { seeds } from '../../support/suite-size.ts'

const ORDERS = 400
const MAILERS = 3
const SEEDS = process.env['SEED'] === undefined ? seeds(8) : [Number(process.env['SEED'])]
const seen = { crashes: 0, leaves: 0, cuts: 0, retries: 0, doubles: 0 }

class Mailers {
  /** The event IDs with which each order was mailed. */
  readonly mails = new Map<number, string[]>()
  readonly #net: TestNetwork
  readonly #random: Random
  readonly #nodes: (ShoalNode | undefined)[] = []

  constructor(net: TestNetwork, random: Random) {
    this.#net = net
    this.#random = random
  }

  async start(at: number): Promise<void> {
    const node = await this.#net.node({ name: `mailer-${at}` })
    node.on('fault', () => {})
    this.#nodes[at] = node
    const send = async (order: number, _event: string, { id, retry }: EventDelivery): Promise<void> => {
      if (retry > 0) seen.retries++
      await this.#net.sleep(10 + 300 * this.#random())
      if (this.#nodes[at] !== node) return // its process is dead
      if (this.#random() < 0.05) throw new Error('no mail server')
      this.mails.set(order, [...(this.mails.get(order) ?? []), id])
    }
    await node.subscribe('order.placed', send, { group: 'mailer', retries: 30, maxInFlight: 20 })
  }

  /** Crashes, stops or partitions one random subscriber, and restores it a few seconds later. */
  async injectFailure(shop: ShoalNode): Promise<void> {
    const at = randomInt(this.#random, MAILERS)
    const node = this.#nodes[at]
    if (node === undefined) return
    const kind = this.#random()
    const awayMs = 5_000 * this.#random()
    if (kind < 0.4) {
      seen.crashes++
      this.#nodes[at] = undefined
      this.#net.crash(node)
    } else if (kind < 0.7) {
      seen.leaves++
      await node.leave({ drain: 200 * this.#random() })
      await node.close()
      this.#nodes[at] = undefined
    } else {
      seen.cuts++
      this.#net.partition([node], [shop])
      await this.#net.sleep(awayMs)
      this.#net.heal()
      return
    }
    await this.#net.sleep(awayMs)
    await this.start(at)
  }
}

it.each(SEEDS)(
  'handles every order despite subscriber failures and packet loss (seed %d)',
  { timeout: 120_000 },
  async (seed) => {
    await using net = createTestNetwork({ seed })
    const random = seededRandom(seed)
    const shop = await net.node({ name: 'shop' })
    const faults: string[] = []
    shop.on('fault', ({ message }) => faults.push(message))
    const mailers = new Mailers(net, random)
    for (let at = 0; at < MAILERS; at++) await mailers.start(at)
    await net.settled()
    net.setLoss(0.05 * random())

    let isOver = false
    const injectFailures = async (): Promise<void> => {
      while (!isOver) {
        await net.sleep(2_000 * random())
        await mailers.injectFailure(shop)
      }
    }
    const publish = async (): Promise<void> => {
      for (let order = 0; order < ORDERS; order++) {
        await net.sleep(200 * random())
        expect(await shop.publish('order.placed', order)).toBe(1)
      }
      isOver = true
    }
    await net.run(Promise.all([injectFailures(), publish()]), { timeout: 600_000 })
    net.setLoss(0)
    await net.until(() => shop.inspect().events.held === 0, { timeout: 300_000 })

    const mails = [...mailers.mails.values()]
    expect(faults.filter((message) => message.includes('lost'))).toEqual([])
    expect(mails).toHaveLength(ORDERS)
    expect(mails.filter((ids) => new Set(ids).size > 1)).toEqual([])
    seen.doubles += mails.filter((ids) => ids.length > 1).length
  },
)

afterAll(() => {
  // Guards against a sweep that passes only because no failure was injected.
  if (SEEDS.length > 1) for (const [what, count] of Object.entries(seen)) expect(count, what).toBeGreaterThan(0)
})
