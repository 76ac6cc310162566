/**
 * Silences a zone of a cluster that has realistic records, callers, events and a worker, and measures what the nodes
 * outside that zone experience. It observes only what a user can see.
 */
import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import { defineService, method, type RpcError, type ShoalNode } from '../../../src/index.ts'
import { keepOne } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { provideAll, servicesOfRole } from '../../support/registry/realistic-provider.ts'
import type { ZoneLossPlan } from './zone-loss-plan.ts'

export interface ZoneLossResult {
  /** The duration of each call that began after the loss, or shortly before it. */
  readonly callMs: number[]
  /** The idempotent calls that failed. Every service has an instance outside the zone. */
  readonly failedIdempotent: string[]
  /** An ordinary call cannot fail over once it has been sent. */
  failedOrdinary: number
  /** Accepted events that a subscriber outside the zone, or a consumer group, never received. */
  lostEvents: number
  /**
   * The time from the loss until the zone is dead everywhere or, if the zone returns, from its return until all nodes
   * are alive everywhere.
   */
  agreedMs: number
  /** The time during which no node outside the zone ran the worker, if the zone never returns. */
  withoutWorkerMs: number
  /** Each time that a node outside the zone declared another node outside the zone dead. */
  readonly falseDeaths: string[]
  falseSuspicions: number
  /** The packets of each node from the loss until `MEASURED_MS` later, including calls and events. */
  packetsPerNode: number
  /** The packets that each node sent in a second before the traffic began. */
  idlePacketsPerSecond: number
}

const METHODS = {
  get: method<[], void>({ idempotent: true }),
  /** It is first called at the loss, so no caller knows its usual duration. */
  report: method<[], void>({ idempotent: true }),
  charge: method<[], void>(),
}
/** The services with the share of the nodes that provide them. Each has at least three instances. */
const SERVICES = [0.5, 0.2, 0].map((share, index) => ({
  share,
  contract: defineService(`service-${index}`, { version: '1.0.0' }, METHODS),
}))
const ROLES = 6
const IDLE_MS = 6_000
const WARM_UP_MS = 4_000
/** Traffic continues for this long after the loss, and after the return of the zone. */
const MEASURED_MS = 10_000
const AGREEMENT_MS_MAX = 90_000

export async function simulateZoneLoss(plan: ZoneLossPlan): Promise<ZoneLossResult> {
  const net = createTestNetwork({ seed: plan.seed, latencyMs: 0.5, jitterMs: 0.5 })
  try {
    // The result is copied, because the listeners would add the deaths of the nodes that the teardown closes.
    return structuredClone(await new ZoneLoss(net, plan).run())
  } finally {
    await net.close()
  }
}

class ZoneLoss {
  readonly #net: TestNetwork
  readonly #plan: ZoneLossPlan
  readonly #random: Random
  readonly #zone: ShoalNode[] = []
  readonly #survivors: ShoalNode[] = []
  readonly #pending = new Set<Promise<unknown>>()
  /** For each accepted event, the receivers that still lack it. */
  readonly #undelivered = new Map<number, Set<string>>()
  readonly #result: ZoneLossResult = {
    callMs: [],
    failedIdempotent: [],
    failedOrdinary: 0,
    lostEvents: 0,
    agreedMs: Number.POSITIVE_INFINITY,
    withoutWorkerMs: 0,
    falseDeaths: [],
    falseSuspicions: 0,
    packetsPerNode: 0,
    idlePacketsPerSecond: 0,
  }
  #lostAt = Number.POSITIVE_INFINITY
  #trafficEndsAt = Number.POSITIVE_INFINITY
  #workerStartedAt = Number.POSITIVE_INFINITY

  constructor(net: TestNetwork, plan: ZoneLossPlan) {
    this.#net = net
    this.#plan = plan
    this.#random = seededRandom(plan.seed + 1)
  }

  async run(): Promise<ZoneLossResult> {
    const net = this.#net
    const { nodes, callers, quietMs, outageMs, disturbances } = this.#plan
    const result = this.#result
    await this.#startCluster()
    await net.advance(quietMs - IDLE_MS)
    result.idlePacketsPerSecond = (await this.#packetsWithin(IDLE_MS)) / nodes / (IDLE_MS / 1_000)
    this.#watchSurvivors()
    net.setLoss(disturbances.loss ?? 0)
    if (disturbances.latencyMs !== undefined) net.setLatency(disturbances.latencyMs, disturbances.latencyMs / 2)
    // The loops draw from their own generators, so that every build gets the same workload.
    const loops = this.#survivors.slice(-callers).map((node) => this.#keepCalling(node, this.#fork()))
    loops.push(this.#keepPublishing(this.#survivors.at(-1) as ShoalNode))
    for (const node of [...this.#zone, ...this.#survivors].filter((_, index) => index % 3 === 0))
      if (disturbances.stallMs !== undefined) loops.push(this.#keepStalling(node, disturbances.stallMs, this.#fork()))
    await net.advance(WARM_UP_MS + 1_000 * this.#random())
    this.#loseZone()
    loops.push(this.#awaitAgreement())
    result.packetsPerNode = (await this.#packetsWithin(MEASURED_MS)) / nodes
    await net.run(Promise.all(loops), { timeout: 2 * AGREEMENT_MS_MAX })
    await net.run(Promise.all(this.#pending))
    for (let second = 0; second < 30 && this.#countUndelivered() > 0; second++) await net.advance(1_000)
    result.lostEvents = this.#countUndelivered()
    if (!Number.isFinite(outageMs))
      result.withoutWorkerMs = Math.max(0, Math.min(this.#workerStartedAt, net.now()) - this.#lostAt)
    return result
  }

  async #startCluster(): Promise<void> {
    const net = this.#net
    const { seed, nodes: count, lost } = this.#plan
    // The names decide which nodes monitor each other, so they depend on the seed.
    const start = (index: number): Promise<ShoalNode> =>
      net.node({ name: `node-${seed}-${index}`, seeds: index === 0 ? [] : [`node-${seed}-0`] })
    const nodes = [await start(0), ...(await Promise.all(Array.from({ length: count - 1 }, (_, i) => start(i + 1))))]
    for (const [index, node] of nodes.entries()) {
      node.on('fault', () => {})
      await net.run(provideAll(node, servicesOfRole(index % ROLES, 3)))
    }
    shuffle(nodes, this.#random)
    this.#zone.push(...nodes.slice(0, lost))
    this.#survivors.push(...nodes.slice(lost))
    const work = (): Promise<void> => net.sleep(5)
    for (const { share, contract } of SERVICES)
      for (const node of this.#pickNodes(Math.max(3, Math.round(share * count))))
        await net.run(node.provide(contract, { get: work, report: work, charge: work }))
    const receiveAs = (name: string) => (number: number) => void this.#undelivered.get(number)?.delete(name)
    for (const node of this.#pickNodes(4))
      await net.run(node.subscribe('order.placed', receiveAs('group'), { group: 'mailer', retries: 5 }))
    for (const node of [...this.#zone.slice(0, 2), ...this.#survivors.slice(0, 2)])
      await net.run(node.subscribe('order.placed', receiveAs(node.name)))
    for (const node of this.#pickNodes(5)) await net.run(this.#keepWorker(node))
    await net.advance(2_000)
  }

  /** Returns random nodes, of which at least one is outside the zone. */
  #pickNodes(count: number): ShoalNode[] {
    const survivor = this.#survivors[randomInt(this.#random, this.#survivors.length)] as ShoalNode
    const others = [...this.#zone, ...this.#survivors].filter((node) => node !== survivor)
    shuffle(others, this.#random)
    return [survivor, ...others.slice(0, count - 1)]
  }

  #keepWorker(node: ShoalNode): Promise<unknown> {
    return keepOne(node, 'cleanup', async ({ signal }) => {
      const isSurvivor = this.#survivors.includes(node)
      if (isSurvivor) this.#workerStartedAt = this.#net.now()
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
    })
  }

  #watchSurvivors(): void {
    const names = new Set(this.#survivors.map(({ name }) => name))
    for (const node of this.#survivors)
      node.on('member', ({ type, member: { name } }) => {
        if (!names.has(name)) return
        const afterMs = Math.round(this.#net.now() - this.#lostAt)
        if (type === 'dead') this.#result.falseDeaths.push(`${node.name} declared ${name} dead after ${afterMs} ms`)
        else if (type === 'suspect') this.#result.falseSuspicions++
      })
  }

  #loseZone(): void {
    const net = this.#net
    const { outageMs, isKilled, disturbances } = this.#plan
    this.#lostAt = net.now()
    this.#trafficEndsAt = net.now() + MEASURED_MS + (Number.isFinite(outageMs) ? outageMs : 0)
    if (disturbances.oneWay === 'to-zone') net.cut(this.#survivors, this.#zone)
    else if (disturbances.oneWay === 'from-zone') net.cut(this.#zone, this.#survivors)
    else if (!isKilled) net.partition(this.#zone)
    if (!Number.isFinite(outageMs)) for (const node of this.#zone) net.crash(node)
  }

  async #awaitAgreement(): Promise<void> {
    const net = this.#net
    const { outageMs } = this.#plan
    if (Number.isFinite(outageMs)) await net.sleep(outageMs).then(() => net.heal())
    const from = net.now()
    const lost = new Set(Number.isFinite(outageMs) ? [] : this.#zone.map(({ name }) => name))
    const agrees = (node: ShoalNode): boolean =>
      node.members().every(({ name, state }) => (state === 'dead') === lost.has(name))
    let agreedAt: number | undefined
    let hasChanged = true
    for (const node of net.nodes()) node.on('member', () => (hasChanged = true))
    // Verdicts can still arrive after a first agreement, so the polling continues for as long as the traffic does.
    while (net.now() < (agreedAt === undefined ? from + AGREEMENT_MS_MAX : this.#trafficEndsAt)) {
      if (hasChanged) agreedAt = net.nodes().every(agrees) ? (agreedAt ?? net.now()) : undefined
      hasChanged = false
      await net.sleep(100)
    }
    this.#result.agreedMs = (agreedAt ?? Number.POSITIVE_INFINITY) - from
  }

  async #keepCalling(node: ShoalNode, random: Random): Promise<void> {
    const net = this.#net
    while (net.now() < this.#trafficEndsAt) {
      const { contract } = SERVICES[randomInt(random, SERVICES.length)] as (typeof SERVICES)[number]
      const draw = random()
      const name = draw < 0.1 ? 'charge' : draw < 0.15 && net.now() >= this.#lostAt ? 'report' : 'get'
      const options = draw > 0.9 ? { key: `user-${draw}` } : {}
      const from = net.now()
      const onFailed = ({ code, message }: RpcError): void => {
        const call = `${contract.name}.${name} ${JSON.stringify(options)} at ${Math.round(from - this.#lostAt)} ms`
        if (name === 'charge') this.#result.failedOrdinary++
        else this.#result.failedIdempotent.push(`${call}: ${code}: ${message}`)
      }
      const ended = node.stub(contract, options)[name]().catch(onFailed)
      this.#track(ended.then(() => net.now() >= this.#lostAt && this.#result.callMs.push(net.now() - from)))
      await net.sleep((2_000 * random()) / this.#plan.callsPerSecond)
    }
  }

  async #keepPublishing(node: ShoalNode): Promise<void> {
    const receivers = ['group', ...this.#survivors.slice(0, 2).map(({ name }) => name)]
    for (let number = 0; this.#net.now() < this.#trafficEndsAt; number++) {
      this.#undelivered.set(number, new Set(receivers))
      this.#track(node.publish('order.placed', number).catch(() => this.#undelivered.delete(number)))
      await this.#net.sleep(200)
    }
  }

  async #keepStalling(node: ShoalNode, stallMs: number, random: Random): Promise<void> {
    const net = this.#net
    for (;;) {
      await net.sleep(8_000 * random())
      if (net.now() >= this.#trafficEndsAt || !net.nodes().includes(node)) return
      net.freeze(node)
      await net.sleep(stallMs * random())
      if (net.nodes().includes(node)) net.thaw(node)
    }
  }

  async #packetsWithin(ms: number): Promise<number> {
    const before = this.#net.stats().packets
    await this.#net.advance(ms)
    return this.#net.stats().packets - before
  }

  #track(work: Promise<unknown>): void {
    const tracked = work.finally(() => this.#pending.delete(tracked))
    this.#pending.add(tracked)
  }

  #countUndelivered(): number {
    return [...this.#undelivered.values()].reduce((sum, { size }) => sum + size, 0)
  }

  #fork(): Random {
    return seededRandom(randomInt(this.#random, 2 ** 31))
  }
}
