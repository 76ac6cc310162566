/** Decides which routes the gateway may shed: those of services that run in its own process with load shedding on. */
import { systemClock } from '../base/clock.ts'
import type { ShoalNode } from '../index.ts'
import type { Route } from './routes.ts'

/** The timeout of `callCb` for a method that has none. */
const DEFAULT_TIMEOUT_MS = 30_000
/** Inspecting a node is too slow to do for each request. */
const REFRESH_MS = 1_000

/** Returns a function that gives the timeout of a route, or `undefined` if the route is never shed. */
export function sheddingTimeouts(node: ShoalNode): (route: Route) => number | undefined {
  let shedByService: Readonly<Record<string, number>> = {}
  let refreshAt = Number.NEGATIVE_INFINITY
  return ({ contract, definition }) => {
    if (definition.kind !== 'method' || definition.schemas?.upload === true) return undefined
    if (definition.loadShedding === false) return undefined
    const before = systemClock.monotonicMs()
    const now = node.clock.now()
    // A node in virtual time must behave the same however busy the real event loop is.
    if (now < before || now > systemClock.monotonicMs()) return undefined
    if (now >= refreshAt) {
      // It lists exactly the services of this node that have load shedding on.
      shedByService = node.inspect().rpc.handlers.shedByService
      refreshAt = now + REFRESH_MS
    }
    return Object.hasOwn(shedByService, contract.name) ? (definition.timeout ?? DEFAULT_TIMEOUT_MS) : undefined
  }
}
