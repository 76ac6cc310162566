/** Generates a program with a fault. Its services come from the generator of the dependency simulation. */
import { type Random, seededRandom } from '../../../../src/base/random.ts'
import { generateProgram as generateApplication } from '../../dependencies/generate.ts'
import type { Program as Application, Method, Service, Traffic } from '../../dependencies/program.ts'
import { between, pick } from '../../workloads/workload-plan.ts'
import { endOf, type FaultProgram, type Flow, type HealthCheck, type Incident } from './program.ts'

interface Scenario {
  readonly name: string
  readonly kinds: readonly Incident['kind'][]
  /** Without this field, the scope is random. */
  readonly scope?: Incident['scope']
  readonly durationMs: readonly [min: number, max: number]
  /** Replaces `TIMEOUTS_MS`. Circuits need several timeouts during the fault, and retries need time after it. */
  readonly timeoutsMs?: readonly number[]
  readonly hasPeak?: boolean
}

const SCENARIOS: readonly Scenario[] = [
  {
    name: 'hung instance',
    kinds: ['hangs'],
    scope: 'one instance',
    durationMs: [12_000, 24_000],
    timeoutsMs: [500, 1_000],
  },
  { name: 'database fault', kinds: ['hangs', 'refuses', 'throws', 'slow'], durationMs: [3_000, 16_000] },
  {
    name: 'short fault at peak load',
    kinds: ['refuses', 'refuses', 'hangs', 'freeze', 'crash'],
    scope: 'all instances',
    durationMs: [700, 1_300],
    timeoutsMs: [3_000, 15_000],
    hasPeak: true,
  },
  { name: 'lost process', kinds: ['crash', 'freeze'], durationMs: [2_000, 16_000] },
  { name: 'restart', kinds: ['restart', 'crash'], scope: 'all instances', durationMs: [200, 2_000] },
  { name: 'rolling deploy', kinds: ['deploy'], scope: 'all instances', durationMs: [500, 3_000] },
  { name: 'partitioned caller', kinds: ['partition'], durationMs: [3_000, 16_000] },
]

/** The possible timeouts of direct calls to the sick service. */
const TIMEOUTS_MS = [1_000, 1_000, 3_000, 15_000]
const WARM_UP_MS = 2_000
/** Calls continue for this long after the incident, to show a late recovery. */
const RECOVERY_MS = 12_000
/** Calls cost most of the CPU time, so the application's own traffic is reduced to about this many calls. */
const BACKGROUND_CALLS_MAX = 200

export function generateFaultProgram(seed: number): FaultProgram {
  const random = seededRandom(seed ^ 0x51ed270b)
  const scenario = SCENARIOS[seed % SCENARIOS.length] as Scenario
  const application = aroundSickService(generateApplication(seed))
  const incident: Incident = {
    kind: pick(random, scenario.kinds),
    scope: scenario.scope ?? pick(random, ['one instance', 'all instances']),
    durationMs: between(random, ...scenario.durationMs),
  }
  getMethodOf(application, application.sick).timeoutMs = pick(random, scenario.timeoutsMs ?? TIMEOUTS_MS)
  const flows = scenario.hasPeak ? peakFlows(random, application, incident) : steadyFlows(random, application, incident)
  return {
    seed,
    scenario: scenario.name,
    application,
    incident,
    flows,
    healthCheck: random() < 0.7 ? healthCheck(random) : undefined,
    coldStart: {
      durationMs: pick(random, [0, 1_500, 2_500, 5_000]),
      fault: pick(random, ['throws', 'refuses', 'hangs']),
    },
    overdueShare: pick(random, [0, 0, 0.1, 0.15, 0.2]),
  }
}

/** Returns the method that needs only the service's own database. */
export function getMethodOf({ methods }: Application, service: Service): Method {
  return methods.find((method) => method.service === service && method.name === 'get') as Method
}

/** Keeps the sick service, the layer above it and the services with hedged calls, because every node costs CPU time. */
function aroundSickService(application: Application): Application {
  const { sick, traffic } = application
  const caller = application.services[application.services.indexOf(sick) - 1] as Service
  const hedged = traffic.filter(({ hedgeMs }) => hedgeMs !== undefined).map(({ method }) => method.service)
  const services = [caller, sick, ...hedged]
  const methods = application.methods.filter(({ service }) => services.includes(service))
  for (const each of methods) each.dependencies = each.dependencies.filter(({ method }) => methods.includes(method))
  return { ...application, services, methods, traffic: traffic.filter(({ method }) => methods.includes(method)) }
}

function steadyFlows(random: Random, application: Application, incident: Incident): Flow[] {
  const period = { fromMs: -WARM_UP_MS, untilMs: endOf(incident) + RECOVERY_MS }
  const seconds = (period.untilMs - period.fromMs) / 1_000
  const calls = application.traffic.reduce((sum, { perSecond }) => sum + perSecond * seconds, 0)
  const scale = Math.min(1, BACKGROUND_CALLS_MAX / calls)
  const background = application.traffic.map((each) => ({ ...each, perSecond: scale * each.perSecond }))
  const direct = directTraffic(random, application, incident.kind === 'hangs' ? between(random, 6, 16) : 4)
  return [direct, ...background].map((traffic) => ({ ...traffic, ...period }))
}

/** Retry budgets and queues fill only at high rates, which are affordable for about two seconds. */
function peakFlows(random: Random, application: Application, incident: Incident): Flow[] {
  for (const service of application.services) Object.assign(service, { poolSize: 200, hasSharedLimit: false })
  const period = { fromMs: -100, untilMs: endOf(incident) + 500 }
  const healthy = getMethodOf(application, application.services[0] as Service)
  healthy.cacheHitShare = 1
  return [
    { ...directTraffic(random, application, between(random, 80, 140)), ...period },
    { method: healthy, perSecond: between(random, 600, 1_200), ...period },
  ]
}

function directTraffic(random: Random, application: Application, perSecond: number): Traffic {
  return {
    method: getMethodOf(application, application.sick),
    perSecond,
    policy: pick(random, [undefined, undefined, 'round-robin', 'round-robin', 'random', 'least-pending']),
    usesSignal: random() < 0.25,
    ...(random() < 0.2 && { hedgeMs: 100 }),
  }
}

function healthCheck(random: Random): HealthCheck {
  return {
    target: pick(random, ['database', 'database', 'own service']),
    interval: pick(random, [2_000, 10_000, 10_000, 60_000]),
    ...(random() < 0.3 && { successes: pick(random, [2, 3]) }),
    ...(random() < 0.15 && { failures: pick(random, [1, 3]) }),
  }
}
