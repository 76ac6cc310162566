/** The part of a process that differs between two releases. It provides and calls the versioned services. */
import { isShoalError } from '../../../src/index.ts'
import { CALL_STYLES, type CallStyle, type Routing } from './app-counters.ts'
import { pick } from './app-plan.ts'
import type { AppProcess, World } from './app-process.ts'
import { contractOf, PRICE_CENTS, RolloutCaller } from './app-rollout-caller.ts'
import type { RolloutHistory, VersionedCall } from './app-rollout-history.ts'
import type { Release, RolloutPlan, VersionedService } from './app-rollout-plan.ts'

/** What all processes share during the rollout. */
export interface Rollout {
  readonly plan: RolloutPlan
  readonly history: RolloutHistory
}

const CALL_INTERVAL_MS_MAX = 300

export class RolloutProcess {
  readonly #world: World
  readonly #rollout: Rollout
  readonly #process: AppProcess
  readonly #caller: RolloutCaller
  #release: Release = 'old'
  #provided: { stop(): Promise<unknown> }[] = []

  constructor(world: World, rollout: Rollout, process: AppProcess) {
    this.#world = world
    this.#rollout = rollout
    this.#process = process
    this.#caller = new RolloutCaller(world, rollout.history, process)
    process.node.on('fault', (error) => this.#recordWarning(error))
  }

  get release(): Release {
    return this.#release
  }

  /** Stops the services of the current release, and provides the services of `release`. */
  async install(release: Release): Promise<void> {
    await Promise.all(this.#provided.map((service) => service.stop()))
    this.#release = release
    this.#log(`installs the ${release} release`)
    const own = this.#rollout.plan.services.filter(({ replicas }) => replicas.includes(this.#process.replica))
    this.#provided = await Promise.all(own.map((service) => this.#provide(service, release)))
  }

  /** Starts calls until the rollout is over or the process stops. */
  async sendTraffic(isOver: () => boolean): Promise<void> {
    const { random } = this.#world
    const { clock } = this.#process.node
    while ((await clock.sleep(CALL_INTERVAL_MS_MAX * random())) && !isOver() && !this.#process.isStopping)
      void this.#call(pick(random, this.#rollout.plan.services), pick(random, CALL_STYLES), false)
  }

  /** Makes a call to each service that must succeed, and another as a caller that was not rolled back. */
  async probeServices(): Promise<void> {
    const { services } = this.#rollout.plan
    await Promise.all(services.map((service) => this.#call(service, 'plain call', true)))
    await Promise.all(services.map((service) => this.#call(service, 'plain call', false, 'new')))
  }

  #provide(service: VersionedService, release: Release): Promise<{ stop(): Promise<unknown> }> {
    const { random, onMoment } = this.#world
    const process = this.#process
    const { node, record } = process
    const { hasAmount, centsPerUnit, version } = service[release]
    const refund = async (id: string, amount?: number): Promise<number> => {
      if (record.exit !== undefined) throw new Error('the process has exited')
      // The ID of a call ends with its position in the history.
      const call = this.#rollout.history.calls[Number(id.split(':')[1])] as VersionedCall
      call.executors.push(record)
      call.ranOn.push(release)
      this.#log(`runs ${id} with version ${version}`)
      onMoment('handler', process)
      await node.clock.sleep(service.workMsMax * random())
      onMoment('reply', process)
      return (hasAmount ? amount : undefined) ?? PRICE_CENTS / centsPerUnit
    }
    async function* refundWithProgress(id: string, amount?: number): AsyncGenerator<number> {
      const paid = await refund(id, amount)
      yield paid
      onMoment('stream item', process)
      await node.clock.sleep(20 * random())
      yield paid
    }
    const handlers = { refund, refundWithProgress, status: () => 'open' }
    return node.provide(contractOf(service, release), handlers, { maxInFlight: service.maxInFlight })
  }

  async #call(
    service: VersionedService,
    style: CallStyle,
    mustSucceed: boolean,
    release = this.#release,
  ): Promise<void> {
    const routing = this.#world.random() < 0.2 ? 'by name' : this.#routingOf(service, release)
    this.#process.pending++
    await this.#caller.call({ service, style, routing, release, mustSucceed })
    this.#process.pending--
  }

  #routingOf(service: VersionedService, release: Release): Routing {
    if (this.#rollout.plan.nodeVersions[this.#process.replica] !== 'any') return 'compatible node'
    return service[release].versions === 'compatible' ? 'compatible contract' : 'any version'
  }

  /** A warning counts only if it names the service to its reader. */
  #recordWarning(error: Error): void {
    const { plan, history } = this.#rollout
    const service = plan.services.find(({ name }) => error.message.includes(name))
    if (service === undefined || !isShoalError(error)) return
    const process = this.#process.record
    if (error.code === 'OTHER_MAJOR') history.warnings.push({ process, service, kind: 'other-major' })
    if (error.code === 'CONTRACT_MISMATCH' && error.reason === 'older-provider')
      history.warnings.push({ process, service, kind: 'older-provider' })
  }

  #log(line: string): void {
    this.#world.log(`${this.#process.record.process} ${line}`)
  }
}
