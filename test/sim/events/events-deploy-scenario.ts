/**
 * Simulates rolling deploys of publishers and subscribers, with freezes, failing handlers and outages of the mail
 * server. Shops publish orders, also from their stop hooks. Mailers handle the orders and publish a confirmation, which
 * the shops handle. Several nodes can leave at once, but one node always remains.
 *
 * Every event that `publish` accepted for a group with `retries` must be handled, under its original ID.
 */

import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import { type EventDelivery, isRpcError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { limitBandwidth } from '../../support/network/limited-bandwidth.ts'
import { checkBurstRecovery } from './burst-recovery.ts'

/** How often each situation occurred, which shows that a sweep has tested it. */
export type DeployCounts = Record<
  | 'events'
  | 'awaited'
  | 'leaves'
  | 'parallelLeaves'
  | 'freezes'
  | 'failures'
  | 'handedOver'
  | 'passedOn'
  | 'duplicates',
  number
>

export interface DeployResult {
  readonly problems: readonly string[]
  readonly counts: DeployCounts
}

type Role = 'shop' | 'mailer' | 'idle'

interface Process {
  readonly role: Role
  readonly node: ShoalNode
  state: 'running' | 'frozen' | 'leaving'
}

const GROUP_OF = { 'order.placed': 'mailer', 'mail.sent': 'audit' } as const
const BURST_EVENTS = 40
const DRAINS_MS = [0, 100, 500, 2_000]

export function noCounts(): DeployCounts {
  return {
    events: 0,
    awaited: 0,
    leaves: 0,
    parallelLeaves: 0,
    freezes: 0,
    failures: 0,
    handedOver: 0,
    passedOn: 0,
    duplicates: 0,
  }
}

/** With `hasBursts`, links have limited bandwidth, orders also come in bursts, and a recovery check follows. */
export async function simulateDeploys(seed: number, hasBursts = false): Promise<DeployResult> {
  const random = seededRandom(seed)
  const net = createTestNetwork({ seed, latencyMs: 5 * random(), jitterMs: 5 * random() })
  try {
    using links = hasBursts ? limitBandwidth(net, 200 + randomInt(random, 800)) : undefined
    const { problems, counts } = await new Deployment(net, random, hasBursts).run()
    if (links === undefined) return { problems, counts }
    const recoveryProblems = await net.run(checkBurstRecovery(net, links, random), { timeout: 600_000 })
    return { problems: [...problems, ...recoveryProblems], counts }
  } finally {
    await net.close()
  }
}

class Deployment {
  readonly #net: TestNetwork
  readonly #random: Random
  readonly #hasBursts: boolean
  readonly #processes = new Set<Process>()
  readonly #closed = new Set<ShoalNode>()
  readonly #problems: string[] = []
  readonly #counts = noCounts()
  /** The ID of each accepted event, and the IDs with which it was handled, by the number in its data. */
  readonly #accepted = new Map<number, string>()
  readonly #handled = new Map<number, string[]>()
  #nextNumber = 0
  #started = 0
  #isMailServerUp = true
  #isOver = false

  constructor(net: TestNetwork, random: Random, hasBursts: boolean) {
    this.#net = net
    this.#random = random
    this.#hasBursts = hasBursts
  }

  async run(): Promise<DeployResult> {
    const net = this.#net
    const extras: Role[] = ['shop', 'mailer', 'idle']
    for (const role of ['shop', 'mailer', ...extras.filter(() => this.#random() < 0.5)] as const)
      await this.#start(role)
    await net.settled()
    const background = [this.#publishOrders(), this.#freezeNodes(), this.#breakMailServer()]
    await net.run(Promise.all([this.#deploy(), ...background]), { timeout: 600_000 })
    for (let second = 0; second < 200 && this.#isHolding(); second++) await net.advance(1_000)
    this.#check()
    return { problems: this.#problems, counts: this.#counts }
  }

  async #start(role: Role, name = `${role}-${++this.#started}`): Promise<void> {
    const node = await this.#net.node({ name })
    node.on('fault', () => {})
    node.onDeadLetter(({ id, message }) => this.#problems.push(`${name} gave up ${id}: ${message}`))
    if (role === 'mailer') {
      const maxInFlight = 1 + randomInt(this.#random, 8)
      const mail = async (number: number, _event: string, delivery: EventDelivery): Promise<void> => {
        await this.#handle(number, delivery, () => this.#isMailServerUp)
        if (this.#random() < 0.3 && !this.#closed.has(node)) await this.#publish(node, 'mail.sent')
      }
      await node.subscribe('order.placed', mail, { group: 'mailer', retries: 100, maxInFlight })
    } else if (role === 'shop') {
      const audit = (number: number, _event: string, delivery: EventDelivery): Promise<void> =>
        this.#handle(number, delivery, () => true)
      await node.subscribe('mail.sent', audit, { group: 'audit', retries: 100 })
      await node.provide('orders', {}, { stop: () => (this.#isOver ? undefined : this.#publish(node, 'order.placed')) })
    }
    this.#processes.add({ role, node, state: 'running' })
  }

  async #handle(number: number, { id }: EventDelivery, canSucceed: () => boolean): Promise<void> {
    await this.#net.sleep(300 * this.#random() ** 2)
    if (!canSucceed() || this.#random() < 0.1) {
      this.#counts.failures++
      throw new Error('the handler failed')
    }
    this.#handled.set(number, [...(this.#handled.get(number) ?? []), id])
  }

  async #publish(node: ShoalNode, event: keyof typeof GROUP_OF): Promise<void> {
    const number = this.#nextNumber++
    const { id, groups } = await node.publish(event, number, { receipt: true })
    // A node that started while the group had no member does not know the group, and the receipt says so.
    if (groups.includes(GROUP_OF[event])) this.#accepted.set(number, id)
  }

  async #publishAndWait(node: ShoalNode): Promise<void> {
    const number = this.#nextNumber++
    try {
      await node.publish('order.placed', number, { handled: ['mailer'], timeout: 3_000 })
      this.#counts.awaited++
      if (!this.#handled.has(number)) this.#problems.push(`publish resolved before event ${number} was handled`)
    } catch (error) {
      if (!isRpcError(error) || error.code === 'INVALID_ARGUMENT') throw error
      if (error.executed === 'no' && this.#handled.has(number))
        this.#problems.push(`publish denied that event ${number} was handled`)
    }
  }

  async #publishOrders(): Promise<void> {
    const waits: Promise<void>[] = []
    while (!this.#isOver) {
      const shop = this.#pick(({ role, state }) => role === 'shop' && state === 'running')
      if (shop !== undefined && this.#hasBursts && this.#random() < 0.1)
        await Promise.all(Array.from({ length: BURST_EVENTS }, () => this.#publish(shop.node, 'order.placed')))
      else if (shop !== undefined && this.#random() < 0.2) waits.push(this.#publishAndWait(shop.node))
      else if (shop !== undefined) await this.#publish(shop.node, 'order.placed')
      await this.#net.sleep(800 * this.#random() ** 2)
    }
    await Promise.all(waits)
  }

  /** Replaces every process, up to three at a time. */
  async #deploy(): Promise<void> {
    const deploys = this.#random() < 0.15 ? 2 : 1
    for (let deploy = 0; deploy < deploys; deploy++) {
      const old = shuffle([...this.#processes], this.#random)
      while (old.length > 0) {
        await this.#net.sleep(1_000 * this.#random())
        await Promise.all(old.splice(0, 1 + randomInt(this.#random, 3)).map((each) => this.#replace(each)))
      }
    }
    this.#isOver = true
  }

  /** Starts the new process either before the old one leaves, or afterwards and then possibly under the same name. */
  async #replace(old: Process): Promise<void> {
    const { role, node } = old
    const startsFirst = this.#random() < 0.4
    if (startsFirst) await this.#start(role)
    while (old.state !== 'running' || !this.#remainsWithout(old)) await this.#net.sleep(100)
    if (this.#pick(({ state }) => state === 'leaving') !== undefined) this.#counts.parallelLeaves++
    old.state = 'leaving'
    await node.leave({ drain: DRAINS_MS[randomInt(this.#random, DRAINS_MS.length)] ?? 0 })
    const { handedOver, adopted } = node.inspect().events
    this.#closed.add(node)
    await node.close()
    this.#processes.delete(old)
    this.#counts.leaves++
    this.#counts.handedOver += handedOver
    if (adopted > 0 && handedOver > 0) this.#counts.passedOn++
    if (!startsFirst) await this.#start(role, this.#random() < 0.5 ? node.name : undefined)
  }

  /** A short freeze can hit the only node that remains. A long freeze lasts until the node has been declared dead. */
  async #freezeNodes(): Promise<void> {
    while (!this.#isOver) {
      await this.#net.sleep(3_000 * this.#random())
      const victim = this.#pick(({ state }) => state === 'running')
      if (victim === undefined || this.#isOver) continue
      const isLong = this.#random() < 0.02 && this.#remainsWithout(victim)
      if (isLong) victim.state = 'frozen'
      this.#counts.freezes++
      this.#net.freeze(victim.node)
      await this.#net.sleep(isLong ? 40_000 : 3_000 * this.#random())
      if (this.#processes.has(victim) && victim.state !== 'leaving') this.#net.thaw(victim.node)
      if (isLong) victim.state = 'running'
    }
  }

  async #breakMailServer(): Promise<void> {
    while (!this.#isOver) {
      await this.#net.sleep(1_500 * this.#random())
      this.#isMailServerUp = this.#isOver
      await this.#net.sleep(3_000 * this.#random())
      this.#isMailServerUp = true
    }
  }

  /** Whether another process keeps running that this process and all leaving processes see as alive. */
  #remainsWithout(one: Process): boolean {
    const others = [...this.#processes].filter((each) => each !== one)
    const leaving = [one, ...others.filter(({ state }) => state === 'leaving')]
    return others.some(({ state, node }) => state === 'running' && leaving.every((each) => sees(each.node, node)))
  }

  #pick(isWanted: (each: Process) => boolean): Process | undefined {
    const wanted = [...this.#processes].filter(isWanted)
    return wanted[randomInt(this.#random, wanted.length)]
  }

  #isHolding(): boolean {
    return [...this.#processes].some(({ node }) => node.inspect().events.held > 0)
  }

  #check(): void {
    if (this.#isHolding()) this.#problems.push('events are still held 200 s after the last failure')
    for (const [number, id] of this.#accepted) {
      const ids = this.#handled.get(number) ?? []
      if (ids.length === 0) this.#problems.push(`event ${number} (${id}) was never handled`)
      if (ids.some((each) => each !== id)) this.#problems.push(`event ${number} (${id}) was handled as ${ids.join()}`)
      if (ids.length > 1) this.#counts.duplicates++
    }
    this.#counts.events = this.#accepted.size
  }
}

function sees(observer: ShoalNode, node: ShoalNode): boolean {
  const liveBootId = (each: ShoalNode): string | undefined => {
    const member = each.members().find(({ name, state }) => name === node.name && state === 'alive')
    return member === undefined ? undefined : each.bootIdOf(member)
  }
  return liveBootId(observer) !== undefined && liveBootId(observer) === liveBootId(node)
}
