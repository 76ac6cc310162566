/** Starts the nodes of a workload that has a fleet, and makes its instances fail as planned. */
import { currentCall, RpcError } from '../../../src/index.ts'
import type { ShoalNode, TestNetwork, TestNodeOptions } from '../../../src/testing/index.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import type { Failure, FleetWorkload } from './workload-fleet-plan.ts'

/** The answer of an instance that did no work, and the error under which a run records that answer. */
export const EMPTY = 'EMPTY'

/** What the fleet needs from the run that sends the requests. */
export interface FleetParts {
  readonly workload: FleetWorkload
  readonly net: TestNetwork
  readonly nodeOptions: TestNodeOptions | undefined
  /** The time since the start of the traffic. */
  readonly now: () => number
  /** A number from 0 to 1 that depends only on the request and the instance. */
  readonly draw: (id: number, instance: number) => number
  /** Returns the work of a new process, whose latency is multiplied by `factor()`. */
  readonly createWork: () => (id: number, factor: () => number) => Promise<void>
}

export class RunningFleet {
  /** For each request, the instances on which its handler ran. A refusal does not count. */
  readonly ranOn: Map<number, number[]> = new Map()
  /** The requests that reached an instance outside their caller's zone. */
  readonly leftZone: Set<number> = new Set()
  readonly #callers: ShoalNode[] = []
  readonly #workload: FleetWorkload
  readonly #parts: FleetParts
  readonly #zoneOfHost = new Map<string, string | undefined>()
  readonly #zoneOfNode = new Map<string | undefined, string | undefined>()
  readonly #cuts = new Set<() => void>()
  readonly #delayMs = SimulatedLinks.prototype.delayMs

  /** The test network has one latency for all links, so this replaces its method. Run one fleet at a time. */
  constructor(parts: FleetParts) {
    this.#workload = parts.workload
    this.#parts = parts
    const { linkMs, crossZoneMs } = parts.workload.fleet
    SimulatedLinks.prototype.delayMs = (from, to) =>
      from === to ? 0 : linkMs + (this.#zoneOfHost.get(from) === this.#zoneOfHost.get(to) ? 0 : crossZoneMs)
  }

  close(): void {
    SimulatedLinks.prototype.delayMs = this.#delayMs
  }

  /** Returns the callers. */
  async deploy(): Promise<ShoalNode[]> {
    const { instances, callers, fleet } = this.#workload
    for (let instance = 0; instance < instances; instance++) {
      if (this.#failureOf(instance)?.kind === 'late start') continue
      const node = await this.#startInstance(instance)
      if (instance === 0 && fleet.hasLocalInstance) this.#callers.push(node)
    }
    while (this.#callers.length < callers) this.#callers.push(await this.#startNode('caller', this.#callers.length))
    await this.#parts.net.settled()
    return this.#callers
  }

  /** Starts and ends the failures of hosts and links. The handler applies the other failures. */
  runOutages(): Promise<void>[] {
    const { net } = this.#parts
    return this.#workload.fleet.failures.map(async (failure) => {
      await net.sleep(failure.atMs)
      if (failure.kind === 'late start') await this.#startInstance(failure.instance)
      const end = this.#startOutage(failure)
      if (failure.forMs === undefined) return
      await net.sleep(failure.forMs)
      await end?.()
    })
  }

  /** Returns the function that ends the outage. */
  #startOutage({ kind, instance }: Failure): (() => unknown) | undefined {
    const { net } = this.#parts
    const name = `backend-${instance}`
    const firstCaller = this.#callers.slice(0, 1)
    if (kind === 'lost host') return this.#cut(() => net.partition([name]))
    if (kind === 'lost replies') return this.#cut(() => net.cut(name, this.#callers))
    if (kind === 'lost link')
      return this.#cut(() => {
        net.cut(name, firstCaller)
        net.cut(firstCaller, name)
      })
    if (kind === 'freeze') {
      net.freeze(name)
      return () => net.thaw(name)
    }
    if (kind !== 'kill') return undefined
    net.crash(name)
    return () => this.#startInstance(instance)
  }

  /** The network can only heal all cuts together, so the remaining cuts are applied again. */
  #cut(apply: () => void): () => void {
    this.#cuts.add(apply)
    apply()
    return () => {
      this.#cuts.delete(apply)
      this.#parts.net.heal()
      for (const each of this.#cuts) each()
    }
  }

  async #startInstance(instance: number): Promise<ShoalNode> {
    const node = await this.#startNode('backend', instance)
    await this.#parts.net.run(node.provide('backend', { get: this.#createHandler(instance) }))
    return node
  }

  async #startNode(role: string, index: number): Promise<ShoalNode> {
    const { zones } = this.#workload.fleet
    const zone = zones === 0 ? {} : { zone: `zone-${index % zones}` }
    const node = await this.#parts.net.node({ ...this.#parts.nodeOptions, ...zone, name: `${role}-${index}` })
    node.on('fault', () => {}) // Failures are expected, and would print a warning.
    this.#zoneOfHost.set(node.address.split(':')[0] as string, zone.zone)
    this.#zoneOfNode.set(node.name, zone.zone)
    return node
  }

  #createHandler(instance: number): (id: number) => Promise<unknown> {
    const { net, now, draw, createWork } = this.#parts
    const work = createWork()
    const failure = this.#failureOf(instance)
    const endMs = (failure?.atMs ?? 0) + (failure?.forMs ?? 2 * this.#workload.fleet.durationMs)
    let coldCalls = 0
    return async (id) => {
      const callerZone = this.#zoneOfNode.get(currentCall()?.caller.node)
      if (callerZone !== this.#zoneOfNode.get(`backend-${instance}`)) this.leftZone.add(id)
      const active = failure !== undefined && now() >= failure.atMs && now() < endMs ? failure : undefined
      const hit = active !== undefined && draw(id, instance) < active.share ? active.kind : undefined
      if (hit === 'refusals') throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
      this.ranOn.set(id, [...(this.ranOn.get(id) ?? []), instance])
      if (hit === 'empty') return EMPTY
      if (hit === 'hang') await net.sleep(endMs - now())
      if (hit !== 'fast errors')
        await work(id, () => {
          if (active?.kind === 'cold cache' || active?.kind === 'late start')
            return active.factor ** Math.max(0, 1 - coldCalls++ / active.warmUpCalls)
          return active?.kind === 'slow' || hit === 'slow errors' ? (active?.factor ?? 1) : 1
        })
      if (hit === 'fast errors' || hit === 'slow errors') throw new Error('the query failed')
      return undefined
    }
  }

  #failureOf(instance: number): Failure | undefined {
    return this.#workload.fleet.failures.find((each) => each.instance === instance)
  }
}
