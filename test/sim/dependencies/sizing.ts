/** Chooses limits and timeouts as an operator would, from the usual rate and latency of each method. */
import type { Method, Program, Service } from './program.ts'

const ROUND_TRIP_MS = 2
/** A limit allows this many times the usual number of calls in flight, plus `SPARE_SLOTS`. */
const HEADROOM = 4
const SPARE_SLOTS = 8

/** The `maxInFlight` of a method on each instance. */
export function methodLimit(program: Program, method: Method): number {
  const inFlight = (callsPerSecond(program, method) * usualMs(method)) / 1_000 / method.service.instances
  return Math.ceil(HEADROOM * inFlight) + SPARE_SLOTS
}

/** The `maxInFlight` of a service, which leaves room for each method while the other methods are at their limits. */
export function serviceLimit(program: Program, service: Service): number {
  return sum(program.methods.filter((each) => each.service === service).map((each) => methodLimit(program, each)))
}

/** The timeout of a call to an optional dependency. */
export function optionalTimeoutMs(method: Method): number {
  return 200 + HEADROOM * usualMs(method)
}

function usualMs({ queries, queryMs, dependencies }: Method): number {
  return ROUND_TRIP_MS + queries * queryMs + sum(dependencies.map(({ method }) => usualMs(method)))
}

function callsPerSecond(program: Program, method: Method): number {
  const direct = program.traffic.filter((each) => each.method === method).map((each) => each.perSecond)
  const callers = program.methods.filter((caller) => caller.dependencies.some((each) => each.method === method))
  return sum(direct) + sum(callers.map((caller) => callsPerSecond(program, caller) * (1 - caller.cacheHitShare)))
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
