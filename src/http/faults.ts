/**
 * Reports failed requests on the gateway's node as the fault REQUEST_FAILED. Clients can make a route fail as often as
 * they like, so each kind of failure of each route has its own rate limit.
 */
import { ShoalError } from '../base/errors.ts'
import { FaultLimiter } from '../base/faults.ts'
import type { ShoalNode } from '../index.ts'
import type { Route } from './routes.ts'

/** The routes and kinds already bound the number of keys. */
const RATE_LIMIT = { intervalMs: 10_000, capacity: Number.POSITIVE_INFINITY }

/**
 * `kind` selects the rate limit, and must come from a bounded set, such as statuses and error codes. `what` continues a
 * sentence that begins with the route.
 */
export type ReportFault = (route: Route, kind: string, what: string, cause?: unknown) => void

export function createFaultReporter(node: ShoalNode): ReportFault {
  const limiter = new FaultLimiter(() => node.clock.now(), RATE_LIMIT)
  return (route, kind, what, cause) => {
    const count = limiter.add(`${route.route} ${kind}`)
    if (count === undefined) return
    const more = count > 1 ? ` (and ${count - 1} more since the last report)` : ''
    node.report(new ShoalError('REQUEST_FAILED', `'${route.route}' ${what}${more}`, { cause, reason: route.name }))
  }
}
