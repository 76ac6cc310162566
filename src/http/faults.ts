/**
 * Reports failed requests on the gateway's node as the fault REQUEST_FAILED. Clients can make a route fail as often as
 * they like, so each kind of failure of each route has its own rate limit.
 */
import { ShoalError } from '../base/errors.js'
import type { ShoalNode } from '../index.js'
import type { Route } from './routes.js'

const INTERVAL_MS = 10_000

interface RateLimit {
  reportedAt: number
  /** The failures since `reportedAt` that were not reported. */
  skipped: number
}

/**
 * `kind` selects the rate limit, and must come from a bounded set, such as statuses and error codes. `what` continues a
 * sentence that begins with the route.
 */
export type ReportFault = (route: Route, kind: string, what: string, cause?: unknown) => void

export function createFaultReporter(node: ShoalNode): ReportFault {
  const limits = new Map<string, RateLimit>()
  return (route, kind, what, cause) => {
    const key = `${route.route} ${kind}`
    const now = node.clock.now()
    const limit = limits.get(key)
    if (limit !== undefined && now - limit.reportedAt < INTERVAL_MS) {
      limit.skipped++
      return
    }
    limits.set(key, { reportedAt: now, skipped: 0 })
    const more = limit?.skipped ? ` (and ${limit.skipped} more since the last report)` : ''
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
