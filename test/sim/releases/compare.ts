/** Compares two runs of one program, and returns everything that the release did better than the candidate. */

import { quantile } from '../quantile.ts'
import type { Observation, Observations } from './observations.ts'

export interface Finding {
  readonly kind:
    | 'crashed'
    | 'failed'
    | 'lost'
    | 'duplicated'
    | 'result'
    | 'header'
    | 'context'
    | 'slower'
    | 'schema work'
  /** The index of the activity, if the finding belongs to one. */
  readonly activity?: number
  /** The name of a header. */
  readonly subject?: string
  /** Whether the candidate has no value for this header. */
  readonly isRemoved?: boolean
  readonly detail: string
}

/** A latency or an amount of work is worse if it exceeds this multiple of the release's value, plus a margin. */
const FACTOR = 3
const CALLBACK_MARGIN = 50
/** Covers opening one more connection, and a handler that runs remotely instead of locally. */
const latencyMarginMs = (networkLatencyMs: number): number => 20 + 8 * networkLatencyMs
/** A percentile is compared only if at least this many latencies lie at or above it. */
const SAMPLES_MIN = 4

export function compareRuns(release: Observations, candidate: Observations, networkLatencyMs: number): Finding[] {
  const findings: Finding[] = []
  const isNewFailure = (id: string): boolean =>
    !release.byId.get(id)?.failure && Boolean(candidate.byId.get(id)?.failure)
  if (release.crashes.length === 0) for (const detail of candidate.crashes) findings.push({ kind: 'crashed', detail })
  for (const [id, before] of release.byId) {
    if (before.failure !== undefined) continue
    // If an operation fails, that failure is reported instead of each handler that did not run.
    if (!candidate.byId.has(id) && isNewFailure(`${id.split(' ')[0]} at caller`)) continue
    const { activity } = before
    // Timing decides which member receives an event, and the routes of all hops decide which middleware and context apply.
    const hops = [id, id.replace(/^(\S+) from (\S+) at .*$/, '$1 at $2')]
    const hasSameRoute = hops.every((hop) => release.byId.get(hop)?.route === candidate.byId.get(hop)?.route)
    const differences = compareObservations(before, candidate.byId.get(id), hasSameRoute)
    if (candidate.duplicates.has(id) && !release.duplicates.has(id))
      differences.push({ kind: 'duplicated', detail: 'the handler ran again' })
    for (const difference of differences)
      findings.push({ ...difference, activity, detail: `${id}: ${difference.detail}` })
  }
  for (const [schema, count] of candidate.schemaCallbacks) {
    const before = release.schemaCallbacks.get(schema) ?? 0
    if (count > FACTOR * before + CALLBACK_MARGIN)
      findings.push({ kind: 'schema work', detail: `the ${schema} schema ran ${count} callbacks instead of ${before}` })
  }
  return [...findings, ...compareLatencies(release, candidate, latencyMarginMs(networkLatencyMs))]
}

function compareObservations(before: Observation, after: Observation | undefined, hasSameRoute: boolean): Finding[] {
  if (after === undefined) return [{ kind: 'lost', detail: 'never arrived' }]
  if (after.failure !== undefined)
    return [{ kind: 'failed', detail: `${after.failure.code}: ${after.failure.message}` }]
  const findings: Finding[] = []
  if (after.result !== before.result)
    findings.push({ kind: 'result', detail: `${after.result} instead of ${before.result}` })
  if (!hasSameRoute) return findings
  for (const name of Object.keys({ ...before.headers, ...after.headers })) {
    const [was, is] = [before.headers?.[name], after.headers?.[name]]
    if (is !== was)
      findings.push({
        kind: 'header',
        subject: name,
        isRemoved: is === undefined,
        detail: `${name} is ${is} instead of ${was}`,
      })
  }
  if (after.context !== before.context)
    findings.push({
      kind: 'context',
      detail: `the ${after.route} handler saw ${after.context} instead of ${before.context}`,
    })
  return findings
}

function compareLatencies(release: Observations, candidate: Observations, marginMs: number): Finding[] {
  const series = new Map<string, { activity: number; before: number[]; after: number[] }>()
  for (const [id, { activity, observer, latencyMs, failure }] of release.byId) {
    const other = candidate.byId.get(id)
    if (latencyMs === undefined || other?.latencyMs === undefined || failure || other.failure) continue
    const name = `${activity} at ${observer}`
    const latencies = series.get(name) ?? { activity, before: [], after: [] }
    series.set(name, latencies)
    latencies.before.push(latencyMs)
    latencies.after.push(other.latencyMs)
  }
  return [...series].flatMap(([name, { activity, before, after }]) =>
    [50, 90].flatMap((percent): Finding[] => {
      if ((before.length * (100 - percent)) / 100 < SAMPLES_MIN) return []
      const [was, is] = [quantile(before, percent / 100), quantile(after, percent / 100)]
      if (is <= FACTOR * was + marginMs) return []
      const detail = `${name}: p${percent} is ${is.toFixed(1)} ms instead of ${was.toFixed(1)} ms`
      return [{ kind: 'slower', activity, detail }]
    }),
  )
}
