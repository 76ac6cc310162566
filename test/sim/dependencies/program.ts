/** Describes a generated application whose services call each other, and derives which calls need its sick service. */
import { seededRandom } from '../../../src/base/random.ts'

export const FAULTS = ['absent', 'hangs', 'refuses', 'throws', 'slow', 'deployed'] as const
export type Fault = (typeof FAULTS)[number]

export interface Service {
  readonly name: string
  instances: number
  /** The number of database connections of each instance. */
  poolSize: number
  readonly healthCheckIntervalMs: number | undefined
  /** Whether all methods share a `maxInFlight`. */
  hasSharedLimit: boolean
}

/** A handler that finds nothing in its cache runs its queries, and then calls its dependencies one after another. */
export interface Method {
  readonly service: Service
  readonly name: string
  readonly isIdempotent: boolean
  timeoutMs: number
  queries: number
  queryMs: number
  cacheHitShare: number
  /** The share of calls whose first attempt outlasts the timeout, so that only a hedge can answer them. */
  readonly stragglerShare: number
  dependencies: Dependency[]
}

export interface Call {
  readonly method: Method
  readonly policy?: 'round-robin' | 'random' | 'least-pending' | undefined
  readonly hedgeMs?: number
  /** Whether the caller gives up through an `AbortSignal`, before the timeout. */
  readonly usesSignal?: boolean
}

export interface Dependency extends Call {
  readonly isOptional: boolean
}

/** Calls that enter the application at random times. */
export interface Traffic extends Call {
  readonly perSecond: number
}

export interface Program {
  readonly seed: number
  readonly shape: string
  readonly fault: Fault
  readonly sick: Service
  readonly services: Service[]
  readonly methods: Method[]
  readonly traffic: Traffic[]
}

export const GROUPS = ['unrelated', 'cache hit', 'optional', 'idempotent in a deploy', 'dependent'] as const
/** How a call relates to the sick service. The method of an `unrelated` call never needs that service. */
export type Group = (typeof GROUPS)[number]

interface Draws {
  readonly isCacheHit: boolean
  readonly isStraggler: boolean
  readonly queryMs: number
}

/** Decides what a handler does for a request. The result does not depend on timing, so it is the same in every run. */
export function drawsFor(program: Program, method: Method, request: number): Draws {
  const random = seededRandom(request + program.methods.indexOf(method))
  return {
    isCacheHit: random() < method.cacheHitShare,
    isStraggler: random() < method.stragglerShare,
    queryMs: method.queryMs * (0.5 + random()),
  }
}

export function groupOf(program: Program, entry: Method, request: number): Group {
  const reachesSick = (method: Method, follows: (from: Method, to: Dependency) => boolean): boolean =>
    method.service === program.sick ||
    method.dependencies.some((each) => follows(method, each) && reachesSick(each.method, follows))
  const isMiss = (method: Method): boolean => !drawsFor(program, method, request).isCacheHit

  if (!reachesSick(entry, () => true)) return 'unrelated'
  if (!reachesSick(entry, isMiss)) return 'cache hit'
  if (!reachesSick(entry, (from, to) => isMiss(from) && !to.isOptional)) return 'optional'
  const canFailOver = program.fault === 'deployed' && entry.service === program.sick && entry.isIdempotent
  return canFailOver ? 'idempotent in a deploy' : 'dependent'
}

/** Names the features of a program, so that a sweep can show that it has used each of them. */
export function featuresOf({ fault, shape, services, methods, traffic }: Program): string[] {
  const dependencies = methods.flatMap((method) => method.dependencies)
  const calls: Call[] = [...traffic, ...dependencies]
  const hopsOf = ({ method }: Call): number => 1 + Math.max(0, ...method.dependencies.map(hopsOf))
  const isUsed = {
    'cache hits': methods.some((method) => method.cacheHitShare > 0),
    'health checks': services.some((service) => service.healthCheckIntervalMs !== undefined),
    hedging: calls.some((call) => call.hedgeMs !== undefined),
    'optional dependencies': dependencies.some((dependency) => dependency.isOptional),
    signals: calls.some((call) => call.usesSignal),
  }
  return [
    `fault: ${fault}`,
    `shape: ${shape}`,
    `hops: ${Math.max(...traffic.map(hopsOf))}`,
    ...new Set(calls.map(({ policy = 'default' }) => `policy: ${policy}`)),
    ...Object.entries(isUsed).flatMap(([name, isPresent]) => (isPresent ? [`uses: ${name}`] : [])),
  ]
}
