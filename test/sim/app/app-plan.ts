/** Generates the application of one seed: its handlers, what each handler uses, and all options. */
import { type Random, randomInt, shuffle } from '../../../src/base/random.ts'

export const ENDPOINT_KINDS = [
  'call',
  'idempotent call',
  'server stream',
  'client stream',
  'event',
  'retried event',
  'job',
] as const
export type EndpointKind = (typeof ENDPOINT_KINDS)[number]

/** A service with one method, a consumer group, or a job. */
export interface Endpoint {
  readonly name: string
  readonly kind: EndpointKind
  /** The replicas that provide the service or belong to the group. Every replica runs jobs. */
  readonly replicas: readonly number[]
  /** What the handler does after its own work. The handler catches no errors. */
  readonly steps: readonly Step[]
  readonly hasParallelSteps: boolean
  readonly workMsMax: number
  readonly failureRate: number
  /** The share of calls that the handler refuses before it does any work. */
  readonly refusalRate: number
  readonly maxInFlight: number
  /** The `retries` of a consumer group. A job has the option `retry` if this is above 1. */
  readonly retries: number
  readonly window: number
}

/** One use of an endpoint. Each kind of endpoint ignores the options that it does not have. */
export interface Step {
  readonly endpoint: Endpoint
  readonly timeout: number
  readonly localFirst: boolean
  readonly hedge: number | undefined
  readonly hasKey: boolean
  readonly zone: 'only' | 'any' | undefined
  readonly isOneWay: boolean
  readonly isHandled: boolean
  /** The caller cancels or abandons the operation after this time. */
  readonly cancelAfterMs: number | undefined
}

export interface Plan {
  /** The zone of each replica. A replica is one process at a time, or two during a deploy. */
  readonly zones: readonly (string | undefined)[]
  /** How many extra processes may exist during a deploy. */
  readonly surge: number
  /** A majority of the processes, counting the extra ones. */
  readonly quorum: number | undefined
  readonly latencyMs: number
  readonly loss: number
  readonly hasMiddleware: boolean
  /** Whether processes fill their limit for held events. */
  readonly hasBacklog: boolean
  /** Whether one process freezes until it is declared dead. This is rare, because it takes long to simulate. */
  readonly hasLongFreeze: boolean
  /** Whether processes publish their events in large bursts. */
  readonly hasBursts?: boolean
  readonly endpoints: readonly Endpoint[]
  /** What the processes do by themselves. */
  readonly traffic: readonly Step[]
}

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[randomInt(random, items.length)] as Item
}

export function generatePlan(random: Random): Plan {
  const size = pick(random, [3, 3, 3, 4, 5])
  const surge = pick(random, [0, 0, 1, 2])
  const hasZones = random() < 0.5
  const zones = Array.from({ length: size }, (_, replica) => (hasZones ? `zone-${replica % 2}` : undefined))
  // An endpoint uses only earlier endpoints, so that the application has no cycles.
  const endpoints: Endpoint[] = []
  const stepTo = (endpoint: Endpoint): Step => ({
    endpoint,
    timeout: pick(random, [150, 1_000, 4_000, 15_000]),
    localFirst: random() < 0.5,
    hedge: pick(random, [undefined, 5, 50]),
    hasKey: random() < 0.25,
    zone: hasZones ? pick(random, [undefined, undefined, 'only', 'any'] as const) : undefined,
    isOneWay: random() < 0.15,
    isHandled: random() < 0.3,
    cancelAfterMs: random() < 0.15 ? 100 * random() : undefined,
  })
  for (const kind of shuffle<EndpointKind>([...ENDPOINT_KINDS, pick(random, ENDPOINT_KINDS)], random)) {
    const stepCount = endpoints.length === 0 ? 0 : pick(random, [0, 1, 1, 2])
    endpoints.push({
      name: `${kind.replace(' ', '-')}-${endpoints.length}`,
      kind,
      replicas: shuffle([...zones.keys()], random).slice(0, pick(random, [1, 2, 2, 3])),
      steps: Array.from({ length: stepCount }, () => stepTo(pick(random, endpoints))),
      hasParallelSteps: random() < 0.3,
      workMsMax: pick(random, [10, 100, 600]),
      failureRate: pick(random, [0, 0.1, 0.4]),
      refusalRate: pick(random, [0, 0, 0.3]),
      maxInFlight: pick(random, [1, 2, 4, 100]),
      retries: 1 + randomInt(random, 2),
      window: pick(random, [1, 2, 256]),
    })
  }
  return {
    zones,
    surge,
    quorum: random() < 0.6 ? Math.floor((size + surge) / 2) + 1 : undefined,
    latencyMs: 1 + 9 * random(),
    loss: random() < 0.75 ? 0 : 0.03 * random(),
    hasMiddleware: random() < 0.8,
    hasBacklog: random() < 0.35,
    hasLongFreeze: random() < 0.05,
    endpoints,
    traffic: endpoints.map(stepTo),
  }
}

/** Adds traffic whose callers leave early, to the services that use other endpoints. */
export function withLeavingClients(plan: Plan): Plan {
  const leaving = plan.traffic
    .filter(({ endpoint }) => /call|stream/.test(endpoint.kind) && endpoint.steps.length > 0)
    .flatMap((step) => [150, 4_000].map((timeout) => ({ ...step, timeout, isOneWay: false, cancelAfterMs: 30 })))
  return { ...plan, traffic: [...plan.traffic, ...leaving] }
}
