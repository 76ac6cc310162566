/** Runs a generated program on the test network of one build, with or without its fault, and records every call. */
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import type { ContractStub, RpcError, ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import type { Shoal } from '../releases/builds.ts'
import { Pool } from '../workloads/workload-run.ts'
import {
  type Call,
  type Dependency,
  drawsFor,
  type Fault,
  type Group,
  groupOf,
  type Method,
  type Program,
  type Service,
  type Traffic,
} from './program.ts'
import { methodLimit, optionalTimeoutMs, serviceLimit } from './sizing.ts'

export interface Setup {
  readonly shoal: Shoal
  /** Whether optional dependencies have a short timeout and a fallback, and methods with dependencies have a limit. */
  readonly usesRemedies: boolean
  readonly failFastAfter: number | undefined
}

export interface Outcome {
  readonly request: number
  readonly method: string
  readonly group: Group
  /** When the call started, relative to the start of the fault. */
  readonly atMs: number
  readonly latencyMs: number
  readonly error: string | undefined
}

type Contract = ReturnType<typeof contractOf>

interface Instance {
  readonly service: Service
  readonly node: ShoalNode
  /** Exists from the start hook to the stop hook. */
  pool: Pool | undefined
}

const WARM_UP_MS = 2_000
const FAULT_MS = 16_000
const RUN_MS_MAX = 300_000
const CACHE_MS = 2
const SLOWDOWN = 25
/** The time between the start of a new process and the shutdown of the old process. */
const READINESS_MS = 1_000
/** A caller with a signal gives up after this share of the method's timeout. */
const PATIENCE = 0.7

const ignore = (): void => {}
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore }

/** Returns the outcomes of the calls that start after the warm-up. Every run of a program makes the same calls. */
export async function runProgram(setup: Setup, program: Program, hasFault: boolean): Promise<Outcome[]> {
  const net = setup.shoal.createTestNetwork({ seed: program.seed, latencyMs: 1 })
  try {
    return await new Run(setup, program, net).finish(hasFault)
  } finally {
    await net.close()
  }
}

class Run {
  readonly #setup: Setup
  readonly #program: Program
  readonly #net: TestNetwork
  readonly #contracts: Map<Service, Contract>
  readonly #stubs = new Map<ShoalNode, Map<Call, ContractStub<Contract>>>()
  readonly #instances: Instance[] = []
  /** The requests whose first attempt has been delayed. */
  readonly #stragglers = new Set<number>()
  #hasFaultBegun = false

  constructor(setup: Setup, program: Program, net: TestNetwork) {
    this.#setup = setup
    this.#program = program
    this.#net = net
    this.#contracts = new Map(program.services.map((service) => [service, contractOf(setup, program, service)]))
  }

  async finish(hasFault: boolean): Promise<Outcome[]> {
    const web = await this.#startNode('web')
    for (const service of this.#program.services)
      for (let count = 0; count < service.instances; count++) await this.#startInstance(service)
    await this.#net.settled()

    const traffic = Promise.all(this.#program.traffic.map((each, index) => this.#sendTraffic(web, each, index)))
    const [outcomes] = await this.#net.run(Promise.all([traffic, hasFault && this.#injectFault()]), {
      timeout: RUN_MS_MAX,
    })
    return outcomes.flat().filter(({ atMs }) => atMs >= 0)
  }

  async #startNode(name: string): Promise<ShoalNode> {
    const { failFastAfter } = this.#setup
    const node = await this.#net.node({ name, logger: SILENT, ...(failFastAfter !== undefined && { failFastAfter }) })
    this.#stubs.set(node, new Map())
    return node.on('fault', ignore)
  }

  async #startInstance(service: Service): Promise<void> {
    const node = await this.#startNode(`${service.name}-${this.#instances.length + 1}`)
    const instance: Instance = { service, node, pool: undefined }
    this.#instances.push(instance)
    const handlers = this.#program.methods
      .filter((method) => method.service === service)
      .map((method) => [method.name, (request: number) => this.#handle(instance, method, request)])
    const interval = service.healthCheckIntervalMs
    const providing = node.provide(this.#contracts.get(service)!, Object.fromEntries(handlers), {
      start: async () => {
        await this.#net.sleep(50)
        instance.pool = new Pool(service.poolSize)
      },
      stop: async () => {
        instance.pool = undefined
        await this.#net.sleep(500)
      },
      ...(interval !== undefined && { healthCheck: { interval, check: () => this.#query(instance, 1) } }),
      ...(service.hasSharedLimit && { maxInFlight: serviceLimit(this.#program, service) }),
    })
    await this.#net.run(providing)
  }

  async #injectFault(): Promise<void> {
    const { seed, sick, fault } = this.#program
    await this.#net.sleep(WARM_UP_MS)
    this.#hasFaultBegun = true
    const nodes = this.#instances.filter(({ service }) => service === sick).map(({ node }) => node)
    if (fault === 'absent') {
      const crashes = seededRandom(-seed)() < 0.5
      await Promise.all(nodes.map((node) => (crashes ? this.#net.crash(node) : node.shutdown())))
    }
    if (fault === 'deployed') {
      for (const node of nodes) {
        await this.#startInstance(sick)
        await this.#net.sleep(READINESS_MS)
        await node.shutdown()
      }
    }
  }

  async #sendTraffic(web: ShoalNode, traffic: Traffic, index: number): Promise<Outcome[]> {
    const random = seededRandom(this.#program.seed * 100 + index)
    // The times are random but their number is fixed, so that every seed has enough calls for a p99.
    const timesWithin = (ms: number): number[] =>
      Array.from({ length: (traffic.perSecond * ms) / 1_000 }, () => random() * ms).sort((a, b) => a - b)
    const times = [...timesWithin(WARM_UP_MS).map((ms) => ms - WARM_UP_MS), ...timesWithin(FAULT_MS)]
    const faultStart = this.#net.now() + WARM_UP_MS
    const outcomes = []
    for (const atMs of times) {
      await this.#net.sleep(Math.max(0, faultStart + atMs - this.#net.now()))
      outcomes.push(this.#observe(web, traffic, randomInt(random, 2 ** 30), atMs))
    }
    return Promise.all(outcomes)
  }

  async #observe(web: ShoalNode, call: Call, request: number, atMs: number): Promise<Outcome> {
    const startedAt = this.#net.now()
    const error = await this.#call(web, call, request).then(
      () => undefined,
      ({ code, limit }: RpcError) => (limit === undefined ? String(code) : `${code} (${limit})`),
    )
    const method = `${call.method.service.name}.${call.method.name}`
    const group = groupOf(this.#program, call.method, request)
    return { request, method, group, atMs, latencyMs: this.#net.now() - startedAt, error }
  }

  async #call(node: ShoalNode, call: Call, request: number, timeout?: number): Promise<void> {
    const { method, usesSignal } = call
    const stub = this.#stubFor(node, call, timeout)
    const target = usesSignal ? stub.$with({ signal: this.#abortAfter(PATIENCE * method.timeoutMs) }) : stub
    await target[method.name]!(request)
  }

  #stubFor(node: ShoalNode, call: Call, timeout: number | undefined): ContractStub<Contract> {
    const { method, policy, hedgeMs } = call
    const stubs = this.#stubs.get(node)!
    const stub =
      stubs.get(call) ??
      node.stub(this.#contracts.get(method.service)!, {
        ...(policy !== undefined && { policy }),
        ...(hedgeMs !== undefined && { hedge: hedgeMs }),
        ...(timeout !== undefined && { timeout }),
      })
    stubs.set(call, stub)
    return stub
  }

  #abortAfter(ms: number): AbortSignal {
    const controller = new AbortController()
    this.#net.sleep(ms).then(() => controller.abort(), ignore)
    return controller.signal
  }

  async #handle(instance: Instance, method: Method, request: number): Promise<void> {
    const { isCacheHit, isStraggler, queryMs } = drawsFor(this.#program, method, request)
    if (isCacheHit) return this.#net.sleep(CACHE_MS)
    if (this.#faultOf(instance) === 'refuses')
      throw new this.#setup.shoal.RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
    if (isStraggler && !this.#stragglers.has(request)) {
      this.#stragglers.add(request)
      await this.#net.sleep(2 * method.timeoutMs)
    }
    for (let count = 0; count < method.queries; count++) {
      if (count > 0) this.#setup.shoal.currentCall()?.signal.throwIfAborted()
      await this.#query(instance, queryMs)
    }
    for (const dependency of method.dependencies) await this.#callDependency(instance.node, dependency, request)
  }

  #callDependency(node: ShoalNode, dependency: Dependency, request: number): Promise<void> {
    if (!dependency.isOptional || !this.#setup.usesRemedies) return this.#call(node, dependency, request)
    return this.#call(node, dependency, request, optionalTimeoutMs(dependency.method)).catch(ignore)
  }

  /** Handlers and health checks share the pool. The database is the cause of most faults, so they affect both. */
  async #query(instance: Instance, ms: number): Promise<void> {
    const { pool } = instance
    const fault = this.#faultOf(instance)
    if (pool === undefined) throw new Error('the pool is closed')
    if (fault === 'throws' || fault === 'refuses') throw new Error('the database is down')
    if (fault === 'hangs') await new Promise(ignore)
    await pool.use(() => this.#net.sleep(fault === 'slow' ? SLOWDOWN * ms : ms))
  }

  #faultOf({ service }: Instance): Fault | undefined {
    return this.#hasFaultBegun && service === this.#program.sick ? this.#program.fault : undefined
  }
}

function contractOf({ shoal, usesRemedies }: Setup, program: Program, service: Service) {
  const define = (method: Method) =>
    shoal.method<[request: number], void>({
      idempotent: method.isIdempotent,
      timeout: method.timeoutMs,
      ...(usesRemedies && method.dependencies.length > 0 && { maxInFlight: methodLimit(program, method) }),
    })
  const methods = program.methods.filter((method) => method.service === service)
  const definitions = Object.fromEntries(methods.map((method) => [method.name, define(method)]))
  return shoal.defineService(service.name, { version: '1.0.0' }, definitions)
}
