/** The part of a process that differs between two releases. It provides and calls the versioned services. */
import { defineService, isRpcError, isShoalError, method, stream } from '../../src/index.js'
import type { Answer } from '../soak/journal.js'
import { CALL_STYLES, type CallStyle, type Routing } from './app-counters.js'
import { pick } from './app-plan.js'
import type { AppProcess, World } from './app-process.js'
import type { RolloutHistory, VersionedCall } from './app-rollout-history.js'
import type { Release, RolloutPlan, VersionedService } from './app-rollout-plan.js'

/** What all processes share during the rollout. */
export interface Rollout {
  readonly plan: RolloutPlan
  readonly history: RolloutHistory
}

const PRICE_CENTS = 10_000
const REFUND_CENTS = 500
const CALL_INTERVAL_MS_MAX = 300

function contractOf(service: VersionedService, release: Release) {
  const { version, versions, isIdempotent } = service[release]
  return defineService(
    service.name,
    { version, versions },
    {
      refund: method<[id: string, amount?: number], number>({ idempotent: isIdempotent }),
      refundWithProgress: stream<[id: string, amount?: number], number>({ idempotent: isIdempotent }),
      status: method<[], string>({ idempotent: service.hasOtherIdempotentMethod }),
    },
  )
}

export class RolloutProcess {
  readonly #world: World
  readonly #rollout: Rollout
  readonly #process: AppProcess
  #release: Release = 'old'
  #provided: { stop(): Promise<unknown> }[] = []

  constructor(world: World, rollout: Rollout, process: AppProcess) {
    this.#world = world
    this.#rollout = rollout
    this.#process = process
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
    wanted: CallStyle,
    mustSucceed: boolean,
    release = this.#release,
  ): Promise<void> {
    const { random, onMoment } = this.#world
    const { calls } = this.#rollout.history
    const process = this.#process
    const { isIdempotent, hasAmount } = service[release]
    const routing = random() < 0.2 ? 'by name' : this.#routingOf(service, release)
    const mayRepeat = isIdempotent || routing === 'by name'
    const call: VersionedCall = {
      id: `${service.name}:${calls.length}`,
      kind: mayRepeat ? 'idempotent call' : 'call',
      caller: process.record,
      service,
      style: wanted === 'hedged call' && !mayRepeat ? 'plain call' : wanted,
      routing,
      release,
      executors: [],
      ranOn: [],
      nodesWithOwnVersion: process.node
        .getInstances(service.name)
        .filter(({ version }) => version === service[release].version)
        .map(({ node }) => node),
      expectedCents: hasAmount && random() < 0.7 ? REFUND_CENTS : PRICE_CENTS,
      receivedCents: [],
      mustSucceed,
    }
    calls.push(call)
    this.#log(`sends ${call.id} as a ${call.style} (${routing})`)
    onMoment('request', process)
    process.pending++
    const answer = await this.#send(call).catch((error: unknown) => answerOf(error, call))
    process.pending--
    if (process.record.exit?.how === 'crash') return
    call.answer = answer
    this.#log(`gets ${answer.outcome} ${answer.code ?? ''} for ${call.id}`)
  }

  async #send(call: VersionedCall): Promise<Answer> {
    const { random } = this.#world
    const { node } = this.#process
    const { id, service, release, style, expectedCents, receivedCents } = call
    const { centsPerUnit } = service[release]
    const args: [string, number?] = expectedCents === PRICE_CENTS ? [id] : [id, expectedCents / centsPerUnit]
    const selection = random() < 0.2 ? { key: id } : { localFirst: random() < 0.25 }
    const typed = node.stub(contractOf(service, release), selection)
    const stub = call.routing === 'by name' ? (node.stub(service.name, selection) as unknown as typeof typed) : typed
    if (style === 'one-way call') {
      await stub.$with({ oneWay: true }).refund(...args)
      return { outcome: 'accepted' }
    }
    const options = {
      timeout: call.mustSucceed ? 30_000 : pick(random, [400, 1_500, 4_000]),
      retries: random() < 0.3 ? { error: 2 } : undefined,
    }
    if (style === 'stream') {
      const items =
        call.routing === 'by name'
          ? node.streamCb<number>(service.name, 'refundWithProgress', args, { ...selection, ...options })
          : typed.$with(options).refundWithProgress(...args)
      for await (const paid of items) receivedCents.push(paid * centsPerUnit)
    } else {
      const hedge = style === 'hedged call' ? pick(random, [5, 50, 300]) : undefined
      receivedCents.push((await stub.$with({ ...options, hedge }).refund(...args)) * centsPerUnit)
    }
    return { outcome: 'ok' }
  }

  #routingOf(service: VersionedService, release: Release): Routing {
    if (this.#rollout.plan.nodeVersions[this.#process.replica] === 'compatible') return 'compatible node'
    return service[release].versions === 'compatible' ? 'compatible contract' : 'default'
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

function answerOf(error: unknown, { routing, style }: VersionedCall): Answer {
  if (isRpcError(error)) return { outcome: error.executed, code: error.code }
  // A call by name may be hedged only while all instances announce the method as idempotent.
  const isHedgeRefused = routing === 'by name' && style === 'hedged call' && isShoalError(error, 'INVALID_ARGUMENT')
  return { outcome: isHedgeRefused ? 'no' : 'wrong', code: `${error}` }
}
