/**
 * The words on the service map: the cards, the labels of the edges, and the findings above the map.
 *
 * @import { MapVertex, ServiceMapView, TrafficStats, Verdict } from '../../service-map/service-map-view.ts'
 * @import { Mark, PageView } from '../page-view.ts'
 * @import { Item } from './lists.js'
 * @import { Edge } from './map-memory.js'
 */
import { firstFew, formatAge, formatCount, formatGauge, formatNumber, formatRate, formatTime } from './format.js'

/** @type {Readonly<Record<Verdict, Mark>>} */
const VERDICT_MARKS = { healthy: 'good', waiting: 'odd', cause: 'bad', absent: 'bad' }
const BADGES = { healthy: '', waiting: 'waiting', cause: 'cause', absent: 'down' }
export const KINDS = { service: 'service', group: 'consumer group', process: 'process' }
const INSTANCE_NOUNS = { service: 'instance', group: 'member', process: 'replica' }
const RUNNING = ['running', 'suspect']
export const FINDINGS_MAX = 3
/** Younger calls come and go between two views, so a card with traffic leaves them out. */
const LONG_CALL_MS = 1_000

/** Whether a service or a group has no running instance, and yet causes no problem. @param {MapVertex} vertex */
export function isStopped({ kind, verdict, instances }) {
  return kind !== 'process' && verdict === 'healthy' && !instances.some(({ status }) => RUNNING.includes(status))
}

/** @param {MapVertex} vertex @returns {Mark} */
export function markOf(vertex) {
  if (vertex.isUndecided) return 'off'
  return vertex.isOnlySlow || isStopped(vertex) ? 'odd' : VERDICT_MARKS[vertex.verdict]
}

/** @param {string | undefined} id The ID of a vertex. @param {PageView} view */
function serviceOf(id, { services, groups }) {
  return services.find(({ name }) => `service:${name}` === id) ?? groups.find(({ name }) => `group:${name}` === id)
}

/** Returns the nodes that recently died with an instance or a member. @param {MapVertex} vertex @param {PageView} view */
function lostNodes({ id }, view) {
  const others = serviceOf(id, view)?.others ?? []
  return others.flatMap(({ status, mark, node }) => (status === 'lost' && mark === 'bad' ? node : []))
}

/**
 * A reason describes one method, whose stats may differ from those of the whole service, so the method is named.
 * @param {MapVertex} vertex
 */
export function reasonOf({ kind, reason, methods, isUndecided }) {
  if (isUndecided) return 'too few calls for a verdict'
  const method = kind === 'service' ? methods.find(({ isCause }) => isCause) : undefined
  return method === undefined ? reason : `${method.name}(): ${reason}`
}

/** Describes the running calls with the age of the oldest, and the waiting calls. @param {MapVertex} vertex */
export function unfinishedOf({ unfinished }) {
  const { running = 0, oldestMs, waiting = 0 } = unfinished ?? {}
  const started = running > 0 ? [`${formatNumber(running)} running (${formatAge(oldestMs)})`] : []
  return waiting > 0 ? [...started, `${formatNumber(waiting)} waiting`] : started
}

/** @param {TrafficStats} stats */
function unsuccessfulPercent({ failedPercent, refusedPercent }) {
  return Math.min(100, failedPercent + refusedPercent)
}

/**
 * A full pool refuses calls that then wait at their callers. Such refusals are not failures while no caller fails.
 * @param {MapVertex} vertex @param {ServiceMapView} map
 */
export function failedPercentOf(vertex, { edges }) {
  const { id, stats, unfinished } = vertex
  if (stats === null) return 0
  const incoming = edges.filter(({ to }) => to === id)
  const callersSucceed = incoming.length > 0 && incoming.every((edge) => unsuccessfulPercent(edge.stats) === 0)
  const isQueueing = callersSucceed && (markOf(vertex) !== 'bad' || Boolean(unfinished?.waiting))
  return isQueueing ? stats.failedPercent : unsuccessfulPercent(stats)
}

/** The last lines of a card. The reason of a cause needs both lines. @param {MapVertex} vertex */
function noteOf(vertex) {
  const { kind, verdict, reason, stats, instances, unfinished } = vertex
  if (VERDICT_MARKS[verdict] === 'bad' || vertex.isUndecided) return reasonOf(vertex)
  if (instances.length === 0) return reason || KINDS[kind]
  const running = instances.filter(({ status }) => status === 'running').length
  const all = formatCount(instances.length, INSTANCE_NOUNS[kind])
  const count = kind === 'service' && running < instances.length ? `${running} of ${all} running` : all
  const isBrief = Boolean(stats?.perSecond) && !unfinished?.waiting && (unfinished?.oldestMs ?? 0) < LONG_CALL_MS
  const calls = isBrief ? '' : unfinishedOf(vertex).join(', ')
  return [reason || (kind === 'service' ? count : `${kind}, ${count}`), calls].join('\n').trim()
}

/** @param {MapVertex} vertex @param {PageView} view @returns {Item} */
export function cardItem(vertex, view) {
  const { id, kind, name, verdict, stats, backlog } = vertex
  const lost = lostNodes(vertex, view).length
  const crash = lost > 0 ? `${lost} lost` : serviceOf(id, view)?.restarts === undefined ? '' : 'restarted'
  const isIdle = stats === null || stats.perSecond === 0
  const failed = isIdle ? 0 : failedPercentOf(vertex, view.map)
  const queued = backlog ? `backlog ${formatNumber(backlog)}` : ''
  const note = noteOf(vertex)
  const noRate = unfinishedOf(vertex).length === 0 && verdict === 'healthy' ? 'idle' : formatRate(0)
  return {
    key: id,
    mark: markOf(vertex),
    attributes: { 'data-verdict': verdict, 'data-kind': kind, 'data-lost': crash || undefined },
    marks: { failed: failed >= 1 ? 'bad' : undefined },
    titles: { name: KINDS[kind], reason: note },
    texts: {
      name,
      reason: note,
      badge: isStopped(vertex) ? 'down' : vertex.isOnlySlow ? 'slow' : BADGES[verdict] || crash,
      rate: queued || (isIdle ? (stats === null ? 'no stats' : noRate) : formatRate(stats.perSecond)),
      failed: isIdle || queued ? '' : formatGauge('failed', failed),
      latency: isIdle || stats.p99Ms === null ? '' : formatTime(stats.p99Ms),
    },
  }
}

/** @param {Edge} edge @returns {Item} */
export function edgeLabelItem({ id, stats, names }) {
  const failed = stats === null ? 0 : unsuccessfulPercent(stats)
  return {
    key: id,
    titles: { rate: names.join(', ') },
    mark: failed > 0 ? 'bad' : 'odd',
    texts: {
      rate: formatRate(stats?.perSecond ?? 0),
      latency: (stats?.p99Ms ?? null) === null ? '' : formatTime(stats?.p99Ms),
      failed: failed === 0 ? '' : `${formatGauge('failed', failed)} fail`,
    },
  }
}

/** @param {Pick<PageView, 'map'>} view */
export function hasIncident({ map }) {
  return map.vertices.some(({ verdict }) => verdict !== 'healthy')
}

/**
 * Returns the last error of the first of these vertices that has one. An old error does not explain an incident.
 * @param {readonly string[]} ids @param {PageView} view
 */
export function lastErrorOf(ids, view) {
  const failed = ids
    .map((id) => serviceOf(id, view))
    .find((service) => service?.lastError !== undefined && !(service.isErrorOld && hasIncident(view)))
  return failed === undefined ? '' : `${failed.name}: ${failed.lastError}`
}

/**
 * Lists failures, slowness, lost instances, and then restarts. Earlier errors follow only if every vertex is healthy.
 * @param {PageView} view @returns {Item[]}
 */
export function findingItems(view) {
  const { vertices, edges } = view.map
  const findings = vertices.flatMap((vertex) => {
    const { id, name, causeRank = vertices.length } = vertex
    /** @param {number} rank @param {Mark} mark @param {string} state @param {string} reason */
    const item = (rank, mark, state, reason) => {
      return { key: id, rank, causeRank, mark, titles: { reason }, texts: { state, name, reason } }
    }
    const lost = lostNodes(vertex, view).join(', ')
    const warning = lost === '' ? serviceOf(id, view)?.restarts : `lost its instance on ${lost}`
    if (markOf(vertex) === 'bad') return item(0, 'bad', 'Cause:', reasonOf(vertex))
    if (vertex.isOnlySlow) return item(1, 'odd', 'Slow:', reasonOf(vertex))
    if (warning !== undefined) return item(lost === '' ? 3 : 2, 'odd', 'Warning:', warning)
    if (hasIncident(view) || serviceOf(id, view)?.lastError === undefined) return []
    const mayBePassedOn = edges.some(({ from, to }) => from === id && serviceOf(to, view)?.lastError !== undefined)
    return item(mayBePassedOn ? 5 : 4, 'off', 'Earlier:', 'had errors')
  })
  return findings.sort((a, b) => a.rank - b.rank || a.causeRank - b.causeRank)
}

/** Summarizes what the headline leaves out. @param {PageView} view @param {number} omitted The number of findings. */
export function summaryOf(view, omitted) {
  const { vertices, edges } = view.map
  if (vertices.length === 0 && view.lost === null) return 'No services are running.'
  const waiting = vertices.filter(({ verdict }) => verdict === 'waiting').length
  const stopped = vertices.filter(isStopped).length
  const counts = [
    ...(omitted > 0 ? [formatCount(omitted, 'more finding')] : []),
    ...(waiting > 0 ? [`${waiting} only waiting`] : []),
    ...(stopped > 0 ? [`${stopped} down without callers`] : []),
  ].join(', ')
  if (hasIncident(view) && view.lost === null) return counts
  const quiet = edges.length === 0 ? 'No calls were reported.' : 'No service is slow or failing.'
  const isUndecided = vertices.some((vertex) => vertex.isUndecided)
  const state = nodeProblemsOf(view) ?? (isUndecided ? 'Some calls have failed, but too few for a verdict.' : quiet)
  return [counts, view.lost === null ? state : 'The current state of the services is unknown.']
    .filter(Boolean)
    .join('. ')
}

/** Names the nodes that are marked with problems, and the worst problem of each. @param {PageView} view */
function nodeProblemsOf({ nodes }) {
  const problems = nodes
    .filter(({ mark }) => mark === 'bad' || mark === 'odd')
    .map(({ name, state, troubles }) => {
      const words = [...(state === 'alive' ? [] : [state]), ...troubles.slice(0, 1)]
      return `${name} (${words.join(', ')})`
    })
  if (problems.length === 0) return undefined
  return `${formatCount(problems.length, 'node')} with problems: ${firstFew(problems).join(', ')}.`
}

/** Names the nodes whose memory is nearly exhausted, which no card shows. @param {PageView} view */
export function memoryWarningOf({ nodes }) {
  const [first, ...others] = nodes.filter(({ marks }) => marks.memoryUsed === 'bad')
  if (first === undefined) return ''
  const more = others.length === 0 ? '' : `, and high on ${formatCount(others.length, 'more node')}`
  return `Memory use is ${formatGauge('memoryUsed', first.figures?.memoryUsed)} on ${first.name}${more}.`
}

/** Says which traffic is missing from the map. @param {ServiceMapView} map */
export function gapsOf({ nodesWithoutTraffic, isTruncated }) {
  const nodes = nodesWithoutTraffic > 0 ? [`No traffic stats from ${formatCount(nodesWithoutTraffic, 'node')}.`] : []
  return [...nodes, ...(isTruncated ? ['Some traffic is left out, because it has too many names.'] : [])].join(' ')
}
