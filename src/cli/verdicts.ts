/**
 * Decides which vertices of the service graph cause slow or failing calls, and which only wait for them.
 *
 * A *defect*, such as slow own work or a missing instance, always makes its vertex a cause. A *symptom*, such as refused
 * calls or a backlog, also appears in a vertex whose concurrency slots are taken by calls that wait for another vertex.
 * A symptom therefore makes a cause only if no slow or failing edge leads on to a defect or to another symptom.
 *
 * Own time includes the wait for a concurrency slot, so a service whose slots all wait for a slow dependency can appear
 * as a second cause. An instance that callers already avoid is marked only after its next trial call.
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
/** An instance with hardly any calls is being avoided if the other instances have about this many each. */
const BUSY_CALLS_MIN = 10
const OUTAGE_SHARE = 0.9
const SATURATED_FACTOR = 1.25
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
    // Nobody waits for an event handler, so its duration matters only if events pile up.
    const isTimed = vertex.kind === 'service' || isBehind(vertex)
    // Calls that wait for a concurrency slot inflate the own time, which is then only a symptom.
    const isInflated = vertex.outgoing.some((edge) => bad.has(edge)) && isSaturated(vertex)
    const defect =
      absence(vertex) ?? unresponsiveness(vertex, nodes) ?? ownProblem(vertex, nodes, isTimed && !isInflated)
    const symptom = defect === undefined ? symptomOf(vertex, nodes) : undefined
    if (defect !== undefined) defects.set(vertex, defect)
    if (symptom !== undefined) symptoms.set(vertex, symptom)
  }
  const reach = new Map(vertices.map((vertex) => [vertex, reachableFrom(vertex, bad)]))
  const downstreamOf = (vertex: Vertex): Vertex[] => [...(reach.get(vertex) ?? [])]
  const starved = starvedVertices(edges, reach, nodes)
  for (const vertex of starved.keys()) {
    if (!defects.delete(vertex) && !symptoms.delete(vertex)) starved.delete(vertex)
  }
  const timeTakers = new Set([...symptoms.keys()].filter(hasSlowOwnTime))
  const causes = new Map(defects)
  for (const [vertex, symptom] of symptoms) {
    // In a cycle of symptoms, the own time shows where calls queue.
    const explains = (other: Vertex): boolean =>
      defects.has(other) ||
      (symptoms.has(other) &&
        (reach.get(other)?.has(vertex) !== true || (timeTakers.has(other) && !timeTakers.has(vertex))))
    if (!downstreamOf(vertex).some(explains)) causes.set(vertex, symptom)
  }
  const judgements = new Map(causes)
  for (const vertex of vertices.filter((each) => !causes.has(each))) {
    const names = downstreamOf(vertex).flatMap((other) => (causes.has(other) ? other.name : []))
    if (names.length > 0) judgements.set(vertex, { verdict: 'waiting', reason: `waits for ${listOf(names)}` })
  }
  for (const [vertex, { name }] of starved)
    judgements.set(vertex, { verdict: 'waiting', reason: `${name} uses up the deadline of its calls` })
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

/**
 * Finds the fast services whose calls may fail only because a slow service has used up the deadline of the request, and
 * maps each to that slow service. A service that fails nearly all of its calls has a problem of its own.
 */
function starvedVertices(
  edges: readonly Edge[],
  reach: ReadonlyMap<Vertex, ReadonlySet<Vertex>>,
  nodes: Nodes,
): Map<Vertex, Vertex> {
  const isSlow = ([, { latency }]: readonly [string, Summary]): boolean => slowMsOf(latency) !== undefined
  const timesOut = ({ measured }: Edge): boolean =>
    byMethod(measured).some((method) => isSlow(method) && isSignificant(method[1].failed, method[1].calls))
  const takesTime = (vertex: Vertex): boolean => isSaturated(vertex) || hasSlowOwnTime(vertex)
  const mayStarve = (vertex: Vertex): boolean => {
    const { calls, failed, refused } = summarize(vertex.served)
    if (vertex.kind !== 'service' || failed + refused >= OUTAGE_SHARE * calls) return false
    const isUp = absence(vertex) === undefined && unresponsiveness(vertex, nodes) === undefined
    return isUp && !vertex.incoming.some(({ measured }) => byMethod(measured).some(isSlow))
  }
  const slowServices = new Map<Vertex, Vertex>()
  for (const { from, to } of edges.filter((edge) => timesOut(edge) && takesTime(edge.to)))
    for (const vertex of reach.get(from) ?? []) slowServices.set(vertex, to)
  return new Map([...slowServices].filter(([vertex]) => mayStarve(vertex)))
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
function ownProblem(vertex: Vertex, nodes: Nodes, isTimed: boolean): Judgement | undefined {
  const found = groupBy(vertex.served, ({ row }) => row.method)
    .sort(([a], [b]) => (a.row.method < b.row.method ? -1 : 1))
    .flatMap((measured) => methodProblem(measured, trialsOf(vertex, measured[0].row.method, nodes), isTimed) ?? [])
  if (found[0] === undefined) return undefined
  const all = (key: 'methods' | 'nodes'): string[] => found.flatMap((each) => each[key] ?? [])
  return cause(found[0].reason, all('methods'), all('nodes'))
}

function trialsOf(vertex: Vertex, method: string, nodes: Nodes): Measured[] {
  if (vertex.kind !== 'service') return []
  // An instance with weight 0, such as a canary that was rolled back, is idle without being avoided.
  const inUse = runningNodes(vertex).filter((node) => vertex.instances.get(node)?.weight !== 0)
  return inUse.flatMap((node) => {
    const trial = nodes.get(node)?.trials?.find(({ row }) => row.to.name === vertex.name && row.method === method)
    return trial === undefined ? [] : { row: trial.row, node, windowMs: 1_000 }
  })
}

function methodProblem(
  measured: readonly [Measured, ...Measured[]],
  trials: readonly Measured[],
  isTimed: boolean,
): Judgement | undefined {
  const total = summarize(measured)
  const instances = new Map(groupBy(measured, ({ node }) => node).map((own) => [own[0].node, summarize(own)]))
  const medians = [...instances.values()].flatMap(({ own }) => own?.p50Ms ?? []).sort((a, b) => a - b)
  const outlierMs = Math.max(OUTLIER.ms, OUTLIER.factor * (medians[Math.floor((medians.length - 1) / 2)] ?? 0))
  const problemOf = ({ failed, passedOn, calls, own }: Summary, share?: number): string | undefined => {
    if (isSignificant(failed - passedOn, calls, share)) return `${percentOf(failed - passedOn, calls)} fail`
    if (!isTimed || own === undefined) return undefined
    const slowMs = slowMsOf(own) ?? (own.count >= CALLS_MIN && own.p50Ms >= outlierMs ? own.meanMs : undefined)
    return slowMs === undefined ? undefined : `own work takes ${formatMs(slowMs)}`
  }
  const overall = problemOf(total)
  const culprits = new Map<string, string>()
  for (const [node, summary] of instances) {
    const problem = problemOf(summary, overall === undefined ? INSTANCE_FAILING_SHARE : undefined)
    if (problem !== undefined) culprits.set(node, problem)
  }
  for (const trial of trials) {
    const isAvoided =
      (instances.get(trial.node)?.calls ?? 0) < CALLS_MIN && total.calls >= BUSY_CALLS_MIN * instances.size
    const { failed, passedOn, calls, own } = summarize([trial])
    if (!isAvoided || culprits.has(trial.node)) continue
    if (failed - passedOn === calls) culprits.set(trial.node, 'calls fail')
    else if (own !== undefined && own.meanMs >= outlierMs)
      culprits.set(trial.node, `own work takes ${formatMs(own.meanMs)}`)
  }
  const nodes = [...culprits.keys()].sort()
  const local = nodes[0] === undefined ? undefined : `${culprits.get(nodes[0])} on ${listOf(nodes)}`
  const reason = 2 * culprits.size <= instances.size ? (local ?? overall) : (overall ?? local)
  return reason === undefined ? undefined : cause(reason, [measured[0].row.method], nodes)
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
  // Callers time a long poll, and its handler does not.
  if (served !== undefined && served.latency === undefined) return undefined
  const slowMs = slowMsOf(seen.latency)
  if (slowMs === undefined || (seen.latency?.meanMs ?? 0) < 2 * (served?.latency?.meanMs ?? 0)) return undefined
  return served === undefined ? `calls take ${formatMs(slowMs)}` : `calls queue and take ${formatMs(slowMs)}`
}

/** Whether a service refuses calls, or its callers wait noticeably longer than its handlers take. */
function isSaturated({ kind, served, incoming }: Vertex): boolean {
  if (kind !== 'service') return false
  const seen = new Map(byMethod(incoming.flatMap(({ measured }) => measured)))
  return byMethod(served).some(([method, { refused, calls, latency }]) => {
    const seenMs = slowMsOf(seen.get(method)?.latency) === undefined ? 0 : (seen.get(method)?.latency?.meanMs ?? 0)
    return isSignificant(refused, calls) || (latency !== undefined && seenMs > SATURATED_FACTOR * latency.meanMs)
  })
}

function hasSlowOwnTime({ served }: Vertex): boolean {
  return byMethod(served).some(([, { own }]) => slowMsOf(own) !== undefined)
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
