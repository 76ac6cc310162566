/**
 * Reports failed requests on the gateway's node as the fault REQUEST_FAILED. Clients can make a route fail as often as
 * they like, so each kind of failure of each route has its own rate limit.
 */
import { ShoalError } from '../base/errors.js'
import { FaultLimiter } from '../base/faults.js'
import type { ShoalNode } from '../index.js'
import type { Route } from './routes.js'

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

/** Reports that the data of a typed error may contain unlisted fields, once for each error of a contract. */
export type ReportUnfiltered = (route: Route, code: string) => void

export function createUnfilteredReporter(node: ShoalNode): ReportUnfiltered {
  const reported = new Set<string>()
  return (route, code) => {
    const error = `the error ${code} of '${route.contract.name}'`
    if (reported.has(error)) return
    reported.add(error)
    const message =
      `HTTP clients may receive unlisted fields of ${error}, because a transform or toJSON hides which fields are listed; ` +
      'throw plain data, and use a schema that transforms no object'
    node.report(new ShoalError('REQUEST_FAILED', message, { reason: route.name }))
  }
}
