/**
 * Decides which vertices of the service graph cause slow or failing calls, and which only wait for them.
 *
 * A *defect*, such as slow own work or a missing instance, always makes its vertex a cause. A *symptom*, such as refused
 * calls or a backlog, also appears in a vertex whose concurrency slots are taken by calls that wait for another vertex.
 * A symptom therefore makes a cause only if no slow or failing edge leads on to a defect or to another symptom.
 */
import { groupBy } from './doctor/finding.js'
import type { Edge, ServiceGraph, Vertex } from './service-graph.js'
import type { Verdict } from './service-map-view.js'
import type { NodeRow } from './stats-board.js'
import { formatNumber, pluralize } from './text.js'
import { CALLS_MIN, isSignificant, type Measured, type Summary, slowMsOf, summarize } from './traffic-summary.js'

export interface Judgement {
  readonly verdict: Verdict
  readonly reason: string
  /** The methods and the nodes to which a `cause` is due, as far as they are known. */
  readonly methods?: readonly string[]
  readonly nodes?: readonly string[]
}

export interface Verdicts {
  /** Healthy vertices have no entry. */
  readonly judgements: ReadonlyMap<Vertex, Judgement>
  readonly affected: ReadonlySet<Edge>
}

type Nodes = ServiceGraph['nodes']

/** An instance is an outlier if its median own time is this long, and this many times that of a typical instance. */
const OUTLIER = { ms: 50, factor: 4 } as const
/** One instance has fewer calls than its service, so chance matters more and a larger share must fail. */
const INSTANCE_FAILING_SHARE = 0.2
/** Callers and callees count in different intervals, so a smaller difference between their rates means nothing. */
const UNANSWERED_SHARE = 0.1
/** A group is behind if this many events wait, and they are more than it handles in a second. */
const BACKLOG_MIN = 10
/** With this mean event loop lag, the latency that a caller measures says little about the callee. */
const LAGGING_MS = 100

export function judge({ vertices, edges, nodes }: ServiceGraph): Verdicts {
  const bad = new Set(edges.filter((edge) => isBad(edge, nodes)))
  const [defects, symptoms] = [new Map<Vertex, Judgement>(), new Map<Vertex, Judgement>()]
  for (const vertex of vertices) {
    const defect = absence(vertex) ?? unresponsiveness(vertex, nodes) ?? ownProblem(vertex)
    const symptom = defect === undefined ? symptomOf(vertex, nodes) : undefined
    if (defect !== undefined) defects.set(vertex, defect)
    if (symptom !== undefined) symptoms.set(vertex, symptom)
  }
  const reach = new Map(vertices.map((vertex) => [vertex, reachableFrom(vertex, bad)]))
  const downstreamOf = (vertex: Vertex): Vertex[] => [...(reach.get(vertex) ?? [])]
  const causes = new Map(defects)
  for (const [vertex, symptom] of symptoms) {
    // In a cycle of symptoms, none explains another.
    const explains = (other: Vertex): boolean =>
      defects.has(other) || (symptoms.has(other) && reach.get(other)?.has(vertex) !== true)
    if (!downstreamOf(vertex).some(explains)) causes.set(vertex, symptom)
  }
  const judgements = new Map(causes)
  for (const vertex of vertices.filter((each) => !causes.has(each))) {
    const names = downstreamOf(vertex).flatMap((other) => (causes.has(other) ? other.name : []))
    if (names.length > 0) judgements.set(vertex, { verdict: 'waiting', reason: `waits for ${listOf(names)}` })
  }
  const isAffected = (edge: Edge): boolean => judgements.has(edge.to) && (bad.has(edge) || edge.to.backlog > 0)
  return { judgements, affected: new Set(edges.filter(isAffected)) }
}

/** Each method is judged separately, so that a busy healthy method does not hide a slow one. */
function isBad({ to, measured }: Edge, nodes: Nodes): boolean {
  if (to.kind === 'process') return false
  if (to.kind === 'service' && runningNodes(to).every((node) => isUnresponsive(nodes.get(node)))) return true
  return byMethod(measured).some(
    ([, { latency, failed, calls }]) => slowMsOf(latency) !== undefined || isSignificant(failed, calls),
  )
}

function reachableFrom(start: Vertex, bad: ReadonlySet<Edge>): Set<Vertex> {
  const reached = new Set([start])
  for (const { outgoing } of reached) for (const edge of outgoing) if (bad.has(edge)) reached.add(edge.to)
  reached.delete(start)
  return reached
}

function absence(vertex: Vertex): Judgement | undefined {
  const { kind, backlogWithoutMember, instances, incoming } = vertex
  if (backlogWithoutMember > 0)
    return { verdict: 'absent', reason: `no member; ${pluralize(backlogWithoutMember, 'event')} waiting` }
  if (kind !== 'service' || runningNodes(vertex).length > 0) return undefined
  const hasCrashed = [...instances.values()].some(({ status }) => status === 'lost' || status === 'failed')
  return hasCrashed || incoming.length > 0 ? { verdict: 'absent', reason: 'no instance is running' } : undefined
}

function unresponsiveness(vertex: Vertex, nodes: Nodes): Judgement | undefined {
  const stuck = runningNodes(vertex).filter((node) => isUnresponsive(nodes.get(node)))
  return stuck.length === 0 ? undefined : cause(`no response from ${listOf(stuck)}`, [], stuck)
}

/** A node that has never sent stats may only be out of this command's reach. */
function isUnresponsive(row: NodeRow | undefined): boolean {
  return row?.state === 'suspect' || (row?.missing === 'SILENT' && (row.samples?.length ?? 0) > 0)
}

/** Finds methods whose own work fails or is slow, on all instances or on some. */
function ownProblem(vertex: Vertex): Judgement | undefined {
  // Nobody waits for an event handler, so its duration matters only if events pile up.
  const isSpeedRelevant = vertex.kind === 'service' || isBehind(vertex)
  const problemOf = (
    { failed, passedOn, calls, own }: Summary,
    share?: number,
    typicalMs?: number,
  ): string | undefined => {
    if (isSignificant(failed - passedOn, calls, share)) return `${percentOf(failed - passedOn, calls)} fail`
    if (!isSpeedRelevant || own === undefined) return undefined
    const isOutlier =
      typicalMs !== undefined && own.count >= CALLS_MIN && own.p50Ms >= Math.max(OUTLIER.ms, OUTLIER.factor * typicalMs)
    const slowMs = slowMsOf(own) ?? (isOutlier ? own.meanMs : undefined)
    return slowMs === undefined ? undefined : `own work takes ${formatMs(slowMs)}`
  }
  const found = groupBy(vertex.served, ({ row }) => row.method).flatMap((measured) => {
    const cells = groupBy(measured, ({ node }) => node).map((own) => ({ node: own[0].node, ...summarize(own) }))
    const medians = cells.flatMap(({ own }) => own?.p50Ms ?? []).sort((a, b) => a - b)
    const typicalMs = medians[Math.floor((medians.length - 1) / 2)]
    const overall = problemOf(summarize(measured))
    const share = overall === undefined ? INSTANCE_FAILING_SHARE : undefined
    const culprits = cells.filter((cell) => problemOf(cell, share, typicalMs) !== undefined)
    const nodes = culprits.map(({ node }) => node)
    const isLocal = culprits[0] !== undefined && 2 * culprits.length <= cells.length
    const local =
      culprits[0] === undefined ? undefined : `${problemOf(culprits[0], share, typicalMs)} on ${listOf(nodes)}`
    const reason = isLocal ? local : (overall ?? local)
    return reason === undefined ? [] : [{ reason, nodes, method: measured[0].row.method }]
  })
  const [first] = found.sort((a, b) => (a.method < b.method ? -1 : 1))
  if (first === undefined) return undefined
  return cause(
    first.reason,
    found.map(({ method }) => method),
    found.flatMap(({ nodes }) => nodes),
  )
}

function symptomOf(vertex: Vertex, nodes: Nodes): Judgement | undefined {
  const served = new Map(byMethod(vertex.served))
  if (isBehind(vertex)) return cause(`${pluralize(vertex.backlog, 'event')} waiting`)
  for (const [method, { refused, failed, calls }] of served) {
    // A busy member refuses events as a matter of course, and the publisher holds them.
    if (vertex.kind === 'service' && isSignificant(refused, calls))
      return cause(`refuses ${percentOf(refused, calls)} of calls`, [method])
    if (isSignificant(failed, calls)) return cause(`${percentOf(failed, calls)} fail`, [method])
  }
  const isLagging = ({ node }: Measured): boolean => meanLagMs(nodes.get(node)) >= LAGGING_MS
  const lagging = vertex.outgoing.flatMap(({ measured }) => measured.filter(isLagging))
  if (slowMsOf(summarize(lagging).latency) !== undefined)
    return cause('its event loop is overloaded', [], [...new Set(lagging.map(({ node }) => node))])
  if (vertex.kind !== 'service') return undefined
  const isMeasured = runningNodes(vertex).every((node) => nodes.get(node)?.traffic !== undefined)
  const received = vertex.incoming.flatMap(({ measured }) => measured.filter((each) => !isLagging(each)))
  for (const [method, seen] of byMethod(received)) {
    const reason = callersProblem(seen, served.get(method))
    if (reason !== undefined)
      return cause(isMeasured ? reason : `${reason}; not all instances report details`, [method])
  }
  return undefined
}

/** Describes what callers see and the handlers do not: calls that queue, or that never reach a handler. */
function callersProblem(seen: Summary, served: Summary | undefined): string | undefined {
  const unanswered = 1 - (served?.perSecond ?? 0) / seen.perSecond
  if (isSignificant(seen.failed, seen.calls) && unanswered >= UNANSWERED_SHARE)
    return `${percentOf(seen.failed, seen.calls)} of calls to it fail`
  const slowMs = slowMsOf(seen.latency)
  if (slowMs === undefined || (seen.latency?.meanMs ?? 0) < 2 * (served?.latency?.meanMs ?? 0)) return undefined
  return served === undefined ? `calls take ${formatMs(slowMs)}` : `calls queue and take ${formatMs(slowMs)}`
}

function isBehind({ backlog, served }: Vertex): boolean {
  if (backlog < BACKLOG_MIN) return false
  return backlog > served.reduce((sum, { row, windowMs }) => sum + (1_000 * row.count) / windowMs, 0)
}

function meanLagMs(row: NodeRow | undefined): number {
  const recent = row?.samples?.slice(-5) ?? []
  return recent.reduce((sum, { stats }) => sum + stats.loopLagMs / recent.length, 0)
}

function runningNodes({ instances }: Vertex): string[] {
  return [...instances].flatMap(([node, { status }]) => (status === 'running' ? node : []))
}

function byMethod(measured: readonly Measured[]): (readonly [string, Summary])[] {
  return groupBy(measured, ({ row }) => row.method)
    .map((rows) => [rows[0].row.method, summarize(rows)] as const)
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

function cause(reason: string, methods: readonly string[] = [], nodes: readonly string[] = []): Judgement {
  return { verdict: 'cause', reason, methods, nodes }
}

function listOf(names: readonly string[]): string {
  const [first, second] = [...names].sort()
  return names.length > 2 ? `${first} and ${names.length - 1} more` : [first, second].filter(Boolean).join(' and ')
}

function percentOf(count: number, calls: number): string {
  return `${Math.round((100 * count) / calls)}%`
}

function formatMs(ms: number): string {
  return `${formatNumber(Math.round(ms))} ms`
}
