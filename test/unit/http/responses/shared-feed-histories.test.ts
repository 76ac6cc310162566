/** Shared feeds in random histories with changing prices and moving keys. `SEED=N` replays a history. Virtual time. */
import { expect, it, vi } from 'vitest'
import { type Random, randomInt, seededRandom } from '../../../../src/base/random.ts'
import { feedCounts } from '../../../support/http/feed-source.ts'
import { type Page, type PriceCall, PriceFeeds, Prices } from '../../../support/http/price-feeds.ts'
import { seeds, TEST_SEED } from '../../../support/suite-size.ts'

const KEYS = ['x', 'y']
const INSTANCES = ['a', 'b', 'c']
/** Each pause lets an item reach its pages. The short pauses end within a backoff, a slow read or a reconnect. */
const PAUSES_MS = [20, 20, 100, 300, 1_100]
const READS_MS = [0, 0, 0, 200]
/** A history goes on until each of its situations has occurred this many times. */
const OCCURRENCES_MIN = 2
const ROUNDS_MAX = 1_000

/** Returns a line for the log, or undefined if the action is not possible now. */
type Action = (id: string) => string | undefined | Promise<string | undefined>

class History {
  readonly log: string[] = []
  readonly situations = {
    'a page opens after its key has returned to a call that has missed an update': 0,
    'a call fails, and the call on the instance of its key has an older price': 0,
    'an instance stops, and the call on the instance of a key has an older price': 0,
    'a late update reaches a call on a previous instance': 0,
    'a page opens while a call has no item yet': 0,
  }
  /** The open pages, each with the lowest price that it may begin with. */
  readonly pages = new Map<Page, number>()
  /**
   * The lowest price that a new page may begin with. An update on the key's instance counts at once. The handlers there
   * are not notified of a late update on another instance, which counts once a call that has sent it fails or is drained.
   */
  readonly #floors = new Map<string, number>()
  readonly #feeds: PriceFeeds
  readonly #random: Random

  constructor(feeds: PriceFeeds, random: Random) {
    this.#feeds = feeds
    this.#random = random
    feeds.readMs = () => this.#pick(READS_MS)
  }

  /** Runs a sequence that often leads to an outdated call, and replaces some of its actions with random ones. */
  async runRound(): Promise<void> {
    const id = this.#pick(KEYS)
    const sequences: Action[][] = [
      [this.#open, this.#takeKey, this.#update, this.#restore, this.#open],
      [this.#open, this.#takeKey, this.#open, this.#updateLate, this.#fail, this.#restore],
      [this.#open, this.#takeKey, this.#open, this.#updateLate, this.#stop, this.#restore],
      [this.#leave, this.#restore, this.#update, this.#fail, this.#open, this.#open],
    ]
    for (const planned of this.#pick(sequences)) {
      const action = await (this.#random() < 0.3 ? this.#pick(sequences.flat()) : planned).call(this, id)
      if (action === undefined) continue
      const pauseMs = this.#pick(PAUSES_MS)
      await this.#feeds.advance(pauseMs)
      const calls = this.#callsOf(id).map(({ instance, price }) => `${price} on ${instance}`)
      this.log.push(
        `${action}; after ${pauseMs} ms, ${id} is on ${this.#feeds.ownerOf(id)} and has the calls [${calls}]`,
      )
      expect(this.violations(), this.log.slice(-30).join('\n')).toEqual([])
    }
  }

  violations(): string[] {
    return [...this.pages].flatMap(([{ id, prices }, floor]) => {
      if (prices.some((price, index) => price < (prices[index - 1] ?? 0))) return `a page of ${id} went back: ${prices}`
      return (prices[0] ?? floor) < floor ? `a page of ${id} began with ${prices[0]} instead of ${floor}` : []
    })
  }

  #open(id: string): string {
    const floor = this.#floors.get(id) ?? 0
    if (this.#hasOlderCall(id, floor))
      this.situations['a page opens after its key has returned to a call that has missed an update']++
    if (this.#callsOf(id).some(({ price }) => price === undefined))
      this.situations['a page opens while a call has no item yet']++
    this.pages.set(this.#feeds.open(id), floor)
    return `open ${id}`
  }

  #leave(): string {
    const pages = [...this.pages.keys()].filter(() => this.#random() < 0.7)
    for (const page of pages) {
      page.leave()
      this.pages.delete(page)
    }
    return `leave ${pages.map(({ id }) => id)}`
  }

  #update(id: string): string | undefined {
    const owner = this.#feeds.ownerOf(id)
    if (owner === undefined || !this.#feeds.instances.has(owner)) return undefined
    this.#feeds.update(id, owner)
    this.#floors.set(id, this.#feeds.priceOf(id))
    return `update ${id} on ${owner}`
  }

  #updateLate(id: string): string | undefined {
    const call = this.#callsOf(id).find(({ instance }) => instance !== this.#feeds.ownerOf(id))
    if (call === undefined) return undefined
    this.situations['a late update reaches a call on a previous instance']++
    this.#feeds.update(id, call.instance)
    return `update ${id} late on ${call.instance}`
  }

  #fail(id: string): string | undefined {
    const instance = this.#pickCalledInstance(id)
    if (instance === undefined) return undefined
    if (this.#countEnds(this.#callsOf(id).filter((call) => call.instance === instance)))
      this.situations['a call fails, and the call on the instance of its key has an older price']++
    this.#feeds.fail(id, instance)
    return `fail ${id} on ${instance}`
  }

  async #stop(id: string): Promise<string | undefined> {
    const name = this.#pickCalledInstance(id)
    if (name === undefined) return undefined
    if (this.#countEnds([...this.#feeds.calls].filter(({ instance }) => instance === name)))
      this.situations['an instance stops, and the call on the instance of a key has an older price']++
    await this.#feeds.stop(name)
    return `stop ${name}`
  }

  async #takeKey(id: string): Promise<string | undefined> {
    const owner = this.#feeds.ownerOf(id)
    if (owner === undefined) return undefined
    this.#feeds.instances.get(owner)?.setWeight(0)
    await this.#feeds.net.until(() => this.#feeds.ownerOf(id) !== owner)
    return `give ${owner} weight 0`
  }

  /** If this action does not wait for the gateway, keys move during the next actions. */
  async #restore(): Promise<string> {
    const { net, web } = this.#feeds
    await restoreInstances(this.#feeds)
    if (this.#random() < 0.7) await net.until(() => web.getNodes(Prices, { key: 0 }).length === INSTANCES.length)
    return 'start all instances with weight 1'
  }

  /** Raises the floors for calls that are about to end. Returns whether their pages could go on with an older price. */
  #countEnds(calls: PriceCall[]): boolean {
    for (const { id, price = 0 } of calls) this.#floors.set(id, Math.max(price, this.#floors.get(id) ?? 0))
    return calls.some(({ id, price = 0 }) => this.#hasOlderCall(id, price))
  }

  #hasOlderCall(id: string, than: number): boolean {
    return this.#callsOf(id).some(({ instance, price = than }) => instance === this.#feeds.ownerOf(id) && price < than)
  }

  #callsOf(id: string): PriceCall[] {
    return [...this.#feeds.calls].filter((call) => call.id === id)
  }

  /** Prefers the oldest call, which is often on a previous instance. */
  #pickCalledInstance(id: string): string | undefined {
    const calls = this.#callsOf(id)
    return this.#pick([calls[0], ...calls])?.instance
  }

  #pick<Value>(values: readonly Value[]): Value {
    return values[randomInt(this.#random, values.length)] as Value
  }
}

async function restoreInstances(feeds: PriceFeeds): Promise<void> {
  for (const registration of feeds.instances.values()) registration.setWeight(1)
  for (const name of INSTANCES) if (!feeds.instances.has(name)) await feeds.start(name)
}

it.each(seeds(12, 2).map((count) => TEST_SEED + count - 1))(
  'a shared feed whose key moves shows no page an older price, begins no page stale and leaks no call (seed %i)',
  async (seed) => {
    const feeds = await PriceFeeds.create(seed)
    const [added, removed] = [vi.spyOn(feeds.web, 'on'), vi.spyOn(feeds.web, 'off')]
    const history = new History(feeds, seededRandom(seed))
    await restoreInstances(feeds)
    const missing = () => Object.entries(history.situations).filter(([, count]) => count < OCCURRENCES_MIN)
    for (let round = 0; round < ROUNDS_MAX && missing().length > 0; round++) await history.runRound()
    expect(missing()).toEqual([])

    await restoreInstances(feeds)
    await feeds.advance(10_000)
    // A page on a previous instance stays stale until its call fails.
    for (const { id, instance } of feeds.calls) feeds.fail(id, instance)
    await feeds.advance(10_000)
    expect(history.violations()).toEqual([])
    const pages = [...history.pages.keys()]
    expect(pages.map(({ prices }) => prices.at(-1))).toEqual(pages.map(({ id }) => feeds.priceOf(id)))
    expect(feedCounts(feeds.web)).toEqual([feeds.calls.size, pages.length])

    for (const page of pages) page.leave()
    await feeds.advance()
    expect([[...feeds.calls], feedCounts(feeds.web)]).toEqual([[], [0, 0]])
    // The first request adds the gateway's one listener, which stays with the node. All later ones belong to feeds.
    const ofFeeds = added.mock.calls.slice(1)
    expect(ofFeeds).toContainEqual(['service', expect.any(Function)])
    expect(removed.mock.calls).toEqual(ofFeeds)
  },
)
