/** Runs a program with a fault on the test network of one build, and records every call. */
import { unreachable } from '../../../../src/base/errors.ts'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import type { ContractStub, HealthCheckOptions, RpcError, ShoalNode } from '../../../../src/index.ts'
import type { TestNetwork } from '../../../../src/testing/index.ts'
import { type Call, drawsFor, type Method, type Service } from '../../dependencies/program.ts'
import { optionalTimeoutMs, serviceLimit } from '../../dependencies/sizing.ts'
import { Pool } from '../../workloads/workload-run.ts'
import type { Shoal } from '../builds.ts'
import { type DatabaseFault, type FaultProgram, type Flow, RECONNECTED_MS, type RunResult } from './program.ts'

export interface Seeds {
  /** Decides when calls start and what they ask for. */
  readonly traffic: number
  /** Decides the random numbers of the nodes. */
  readonly network: number
}

type Contract = ReturnType<typeof contractOf>

interface Instance {
  readonly service: Service
  readonly node: ShoalNode
  /** The stop hook removes the pool. */
  pool: Pool | undefined
  fault: { readonly kind: DatabaseFault; readonly untilMs: number } | undefined
}

/** Covers the warm-up of every flow, and the first health check. */
const BEFORE_INCIDENT_MS = 2_000
const RUN_MS_MAX = 300_000
const STOP_HOOK_MS = 500
const SLOWDOWN = 25
/** A caller with a signal gives up after this share of the method's timeout. */
const PATIENCE = 0.7

const ignore = (): void => {}
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore }

export async function runFaultProgram(shoal: Shoal, program: FaultProgram, seeds: Seeds): Promise<RunResult> {
  const net = shoal.createTestNetwork({ seed: seeds.network, latencyMs: 1 })
  const run = new Run(shoal, program, net)
  const recordCrash = (error: unknown): void => void run.result.violations.add(`the program crashed: ${error}`)
  process.on('unhandledRejection', recordCrash).on('uncaughtException', recordCrash)
  await run.finish(seeds.traffic).catch(recordCrash)
  await net.close().catch(recordCrash)
  process.off('unhandledRejection', recordCrash).off('uncaughtException', recordCrash)
  return run.result
}

class Run {
  readonly result: RunResult = { calls: [], violations: new Set() }
  readonly #shoal: Shoal
  readonly #program: FaultProgram
  readonly #net: TestNetwork
  readonly #contracts: Map<Service, Contract>
  readonly #stubs = new Map<ShoalNode, Map<Call, ContractStub<Contract>>>()
  readonly #instances: Instance[] = []
  /** The IDs of the calls that a handler has accepted. */
  readonly #executed = new Set<number>()
  #callCount = 0
  #nodeCount = 0

  constructor(shoal: Shoal, program: FaultProgram, net: TestNetwork) {
    const { services, methods } = program.application
    this.#shoal = shoal
    this.#program = program
    this.#net = net
    this.#contracts = new Map(services.map((service) => [service, contractOf(shoal, service, methods)]))
  }

  async finish(trafficSeed: number): Promise<void> {
    const web = await this.#startNode('web')
    for (const service of this.#program.application.services)
      for (let count = 0; count < service.instances; count++) await this.#startInstance(service)
    await this.#net.settled()
    const flows = this.#program.flows.map((flow, index) => this.#sendFlow(web, flow, trafficSeed * 100 + index))
    await this.#net.run(Promise.all([...flows, this.#injectFault(web)]), { timeout: RUN_MS_MAX })
  }

  async #startNode(role: string): Promise<ShoalNode> {
    const node = await this.#net.node({ name: `${role}-${this.#nodeCount++}`, logger: SILENT })
    this.#stubs.set(node, new Map())
    return node.on('fault', ignore)
  }

  async #startInstance(service: Service, coldStart?: FaultProgram['coldStart']): Promise<void> {
    const { application } = this.#program
    const node = await this.#startNode(service.name)
    const fault = coldStart && { kind: coldStart.fault, untilMs: this.#net.now() + coldStart.durationMs }
    const instance: Instance = { service, node, pool: new Pool(service.poolSize), fault }
    this.#instances.push(instance)
    const handlers = application.methods
      .filter((method) => method.service === service)
      .map((method) => [method.name, (request: number, id: number) => this.#handle(instance, method, request, id)])
    const implementation = { ...Object.fromEntries(handlers), ping: () => this.#query(instance, 1) }
    const healthCheck = this.#healthCheckOf(instance)
    const providing = node.provide(this.#contracts.get(service)!, implementation, {
      stop: async () => {
        instance.pool = undefined
        await this.#net.sleep(STOP_HOOK_MS)
      },
      ...(healthCheck !== undefined && { healthCheck }),
      ...(service.hasSharedLimit && { maxInFlight: serviceLimit(application, service) }),
    })
    await this.#net.run(providing)
  }

  #healthCheckOf(instance: Instance): HealthCheckOptions | undefined {
    const { service, node } = instance
    const query = (): Promise<void> => this.#query(instance, 1)
    if (service !== this.#program.application.sick) {
      const interval = service.healthCheckIntervalMs
      return interval === undefined ? undefined : { interval, check: query }
    }
    if (this.#program.healthCheck === undefined) return undefined
    const { target, ...options } = this.#program.healthCheck
    const ping = (): Promise<void> => node.stub(this.#contracts.get(service)!)['ping']!(0, 0)
    return { ...options, check: target === 'database' ? query : ping }
  }

  async #injectFault(web: ShoalNode): Promise<void> {
    const net = this.#net
    const { application, incident, coldStart } = this.#program
    const { kind, scope, durationMs } = incident
    const instances = this.#instances.filter(({ service }) => service === application.sick)
    const victims = scope === 'one instance' ? instances.slice(0, 1) : instances
    const startReplacement = (): Promise<void> => this.#startInstance(application.sick, coldStart)
    await net.sleep(BEFORE_INCIDENT_MS)
    switch (kind) {
      case 'hangs':
      case 'refuses':
      case 'throws':
      case 'slow':
        for (const victim of victims) victim.fault = { kind, untilMs: net.now() + durationMs }
        return
      case 'freeze':
        for (const { node } of victims) net.freeze(node)
        await net.sleep(durationMs)
        for (const { node } of victims) net.thaw(node)
        return
      case 'crash':
      case 'restart': {
        const exits = victims.map((victim) => (kind === 'crash' ? net.crash(victim.node) : this.#shutDown(victim)))
        await net.sleep(durationMs)
        await Promise.all([...exits, ...victims.map(startReplacement)])
        return
      }
      case 'deploy':
        for (const victim of victims) {
          await startReplacement()
          await net.sleep(durationMs)
          await this.#shutDown(victim)
        }
        return
      case 'partition':
        for (const delayMs of [0, RECONNECTED_MS]) {
          await net.sleep(delayMs)
          net.partition([web])
          await net.sleep(durationMs)
          net.heal()
        }
        return
      default:
        unreachable(kind)
    }
  }

  async #shutDown(instance: Instance): Promise<void> {
    await instance.node.shutdown()
    if (instance.pool !== undefined) this.result.violations.add('a shutdown skipped a stop hook')
  }

  async #sendFlow(web: ShoalNode, flow: Flow, seed: number): Promise<void> {
    const random = seededRandom(seed)
    const incidentAt = this.#net.now() + BEFORE_INCIDENT_MS
    const periodMs = flow.untilMs - flow.fromMs
    const times = Array.from({ length: (flow.perSecond * periodMs) / 1_000 }, () => flow.fromMs + random() * periodMs)
    const calls = []
    for (const atMs of times.sort((a, b) => a - b)) {
      // Calls that are due within the same 10 ms start together, which saves CPU time at high rates.
      const delayMs = incidentAt + atMs - this.#net.now()
      if (delayMs > 10) await this.#net.sleep(delayMs)
      calls.push(this.#observe(web, flow, randomInt(random, 2 ** 30), atMs))
    }
    await Promise.all(calls)
  }

  async #observe(web: ShoalNode, flow: Flow, request: number, atMs: number): Promise<void> {
    const startedAt = this.#net.now()
    const errorCode = await this.#call(web, flow, request).then(
      () => undefined,
      ({ code }: RpcError) => String(code),
    )
    // An overdue request fails on every build, so it would only add noise.
    if (this.#isOverdue(flow.method, request)) return
    this.result.calls.push({ flow, atMs, latencyMs: this.#net.now() - startedAt, errorCode })
  }

  #call(node: ShoalNode, call: Call, request: number, timeout?: number): Promise<void> {
    const { method, policy, hedgeMs, usesSignal } = call
    const stubs = this.#stubs.get(node)!
    const stub = stubs.get(call) ?? node.stub(this.#contracts.get(method.service)!, { policy, hedge: hedgeMs, timeout })
    stubs.set(call, stub)
    const target = usesSignal ? stub.$with({ signal: this.#timeoutSignal(PATIENCE * method.timeoutMs) }) : stub
    return target[method.name]!(request, this.#callCount++)
  }

  /** Like `AbortSignal.timeout`, in virtual time. */
  #timeoutSignal(ms: number): AbortSignal {
    const controller = new AbortController()
    this.#net.sleep(ms).then(() => controller.abort(new DOMException('timed out', 'TimeoutError')), ignore)
    return controller.signal
  }

  async #handle(instance: Instance, method: Method, request: number, id: number): Promise<void> {
    const { isCacheHit, isStraggler, queryMs } = drawsFor(this.#program.application, method, request)
    if (isCacheHit) return
    if (this.#faultOf(instance) === 'refuses')
      throw new this.#shoal.RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
    const isRepeated = this.#executed.has(id)
    this.#executed.add(id)
    if (isRepeated && !method.isIdempotent) this.result.violations.add('a call that is not idempotent ran twice')
    if (this.#isOverdue(method, request) || (isStraggler && !isRepeated)) await this.#net.sleep(2 * method.timeoutMs)
    for (let count = 0; count < method.queries; count++) await this.#query(instance, queryMs)
    for (const dependency of method.dependencies) {
      if (!dependency.isOptional) await this.#call(instance.node, dependency, request)
      else await this.#call(instance.node, dependency, request, optionalTimeoutMs(dependency.method)).catch(ignore)
    }
  }

  #isOverdue({ service, name }: Method, request: number): boolean {
    const { application, overdueShare } = this.#program
    return service === application.sick && name === 'get' && request % 100 < 100 * overdueShare
  }

  async #query(instance: Instance, ms: number): Promise<void> {
    const fault = this.#faultOf(instance)
    if (instance.pool === undefined) throw new Error('the pool is closed')
    if (fault === 'throws' || fault === 'refuses') throw new Error('the database is down')
    if (fault === 'hangs') return new Promise(ignore)
    await instance.pool.use(() => this.#net.sleep(fault === 'slow' ? SLOWDOWN * ms : ms))
  }

  #faultOf({ fault }: Instance): DatabaseFault | undefined {
    return fault !== undefined && this.#net.now() < fault.untilMs ? fault.kind : undefined
  }
}

function contractOf(shoal: Shoal, service: Service, methods: readonly Method[]) {
  const ping = { name: 'ping', isIdempotent: true, timeoutMs: 15_000 }
  const definitions = [ping, ...methods.filter((method) => method.service === service)].map(
    ({ name, isIdempotent, timeoutMs }) =>
      [
        name,
        shoal.method<[request: number, id: number], void>({ idempotent: isIdempotent, timeout: timeoutMs }),
      ] as const,
  )
  return shoal.defineService(service.name, { version: '1.0.0' }, Object.fromEntries(definitions))
}
