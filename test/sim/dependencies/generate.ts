/**
 * Generates the program of a seed: a graph of services with light traffic, and one shape with heavier traffic around the
 * sick service. Random graphs alone rarely have the shapes through which a fault spreads.
 */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import { type Call, FAULTS, type Fault, type Method, type Program, type Service } from './program.ts'

/** A service of the graph. `get` needs only the service's own pool, and `work` also calls the services below. */
interface Layer {
  readonly service: Service
  readonly get: Method
  readonly work: Method
}

interface Shape {
  readonly name: string
  /** The fault that spreads most easily through this shape. Half of the seeds have it, and the others have any fault. */
  readonly typicalFault?: Fault
  /** `caller` is the layer above the sick layer. */
  apply(builder: Builder, caller: Layer, sick: Layer): void
}

const SHAPES: readonly Shape[] = [
  {
    name: 'plain graph',
    apply(builder, caller) {
      builder.addTraffic(caller.get, 12)
      builder.addTraffic(caller.work, 4)
    },
  },
  {
    name: 'small pool',
    typicalFault: 'hangs',
    apply(builder, caller, sick) {
      // The pools are busy for almost half of the time, so one instance cannot take the whole load.
      Object.assign(caller.service, { instances: 3, poolSize: 2 })
      caller.get.queryMs = 200
      Object.assign(caller.work, { queries: 0, cacheHitShare: 0, timeoutMs: 3_000 })
      builder.dependOnlyOn(caller.work, sick.get)
      builder.addTraffic(caller.get, 13)
      builder.addTraffic(caller.work, 8)
    },
  },
  {
    name: 'cache with short timeouts',
    typicalFault: 'slow',
    apply(builder, caller, sick) {
      builder.dependOnlyOn(caller.work, sick.get)
      Object.assign(caller.work, { cacheHitShare: 1 / 3, timeoutMs: 3_000 })
      Object.assign(sick.get, { queryMs: 16, timeoutMs: 3_000 })
      Object.assign(sick.service, { instances: 2, poolSize: 2 })
      caller.service.instances = 2
      builder.addTraffic(caller.get, 12)
      builder.addTraffic(caller.work, 27)
    },
  },
  {
    name: 'service-wide maxInFlight',
    typicalFault: 'absent',
    apply(builder, caller, sick) {
      builder.dependOnlyOn(caller.work, sick.get)
      Object.assign(caller.service, { instances: 2, hasSharedLimit: true })
      Object.assign(caller.work, { cacheHitShare: 0, timeoutMs: 15_000 })
      sick.get.timeoutMs = 15_000
      builder.addTraffic(caller.get, 12)
      builder.addTraffic(caller.work, 8)
    },
  },
  {
    name: 'hedged calls',
    typicalFault: 'refuses',
    apply(builder, _caller, sick) {
      const search = builder.addService('search')
      const find = builder.addMethod(search, 'find', { queryMs: 10, timeoutMs: 1_000, stragglerShare: 0.08 })
      builder.addTraffic(find, 14, { hedgeMs: 50 })
      builder.addTraffic(sick.get, 12)
    },
  },
  {
    name: 'long idempotent calls',
    typicalFault: 'deployed',
    apply(builder, caller, sick) {
      // These calls take about 8 s, so many of them outlast the drain time and meet the stop hook.
      const report = builder.addMethod(sick.service, 'report', { queries: 16, queryMs: 500, timeoutMs: 40_000 })
      sick.service.poolSize = 30
      builder.addTraffic(report, 2, { usesSignal: false })
      builder.addTraffic(caller.get, 12)
    },
  },
]

const LAYER_NAMES = ['shop', 'orders', 'payments', 'ledger']
const POLICIES = [undefined, undefined, undefined, 'round-robin', 'random', 'least-pending'] as const

export function generateProgram(seed: number): Program {
  const builder = new Builder(seededRandom(seed))
  const shape = SHAPES[seed % SHAPES.length] as Shape
  const fault = shape.typicalFault !== undefined && builder.chance(0.5) ? shape.typicalFault : builder.pick(FAULTS)
  const layers = LAYER_NAMES.slice(0, builder.pick([2, 3, 4, 4])).map((name) => builder.addLayer(name))

  for (const [index, { get, work }] of layers.entries()) {
    const [next, ...deeper] = layers.slice(index + 1)
    if (next !== undefined) builder.addDependency(work, next.work)
    for (const layer of deeper) if (builder.chance(0.4)) builder.addDependency(work, layer.get)
    builder.addTraffic(get, index === 0 ? 4 : 1)
    if (index === 0) builder.addTraffic(work, 1)
  }

  const sickIndex = 1 + randomInt(builder.random, layers.length - 1)
  const [top, caller, sick] = [layers[0], layers[sickIndex - 1], layers[sickIndex]] as [Layer, Layer, Layer]
  // This method has a nested call that is unrelated to the fault, unless the next service is the sick service.
  const browse = builder.addMethod(top.service, 'browse')
  builder.addDependency(browse, (caller === top ? sick : caller).get)
  builder.addTraffic(browse, 1)
  shape.apply(builder, caller, sick)

  const { services, methods, traffic } = builder
  return { seed, shape: shape.name, fault, sick: sick.service, services, methods, traffic }
}

class Builder {
  readonly random: Random
  readonly services: Program['services'] = []
  readonly methods: Program['methods'] = []
  readonly traffic: Program['traffic'] = []

  constructor(random: Random) {
    this.random = random
  }

  chance(probability: number): boolean {
    return this.random() < probability
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[randomInt(this.random, items.length)] as Item
  }

  addLayer(name: string): Layer {
    const service = this.addService(name)
    const get = this.addMethod(service, 'get')
    const isIdempotent = this.chance(0.5)
    const work = this.addMethod(service, 'work', { isIdempotent, cacheHitShare: this.pick([0, 0, 0.3, 0.6]) })
    return { service, get, work }
  }

  addService(name: string): Service {
    const service = {
      name,
      instances: this.pick([2, 2, 2, 3]),
      poolSize: this.pick([3, 5, 10]),
      healthCheckIntervalMs: this.pick([undefined, 2_000, 10_000]),
      hasSharedLimit: this.chance(0.2),
    }
    this.services.push(service)
    return service
  }

  addMethod(service: Service, name: string, overrides: Partial<Method> = {}): Method {
    const method = {
      service,
      name,
      isIdempotent: true,
      timeoutMs: this.pick([3_000, 5_000, 15_000]),
      queries: 1,
      queryMs: this.pick([5, 10, 20, 40]),
      cacheHitShare: 0,
      stragglerShare: 0,
      dependencies: [],
      ...overrides,
    }
    this.methods.push(method)
    return method
  }

  addDependency(from: Method, to: Method): void {
    from.dependencies.push({ ...this.#callTo(to), isOptional: this.chance(0.3) })
  }

  dependOnlyOn(from: Method, to: Method): void {
    from.dependencies = [{ ...this.#callTo(to), isOptional: false }]
  }

  addTraffic(method: Method, perSecond: number, overrides: Partial<Call> = {}): void {
    this.traffic.push({ ...this.#callTo(method), perSecond, ...overrides })
  }

  #callTo(method: Method): Call {
    return { method, policy: this.pick(POLICIES), usesSignal: this.chance(0.2) }
  }
}
