/**
 * Draws the panel with the methods and the instances of the selected vertex.
 *
 * @import { MapInstance, MapMethod, MapVertex } from '../../service-map/service-map-view.ts'
 * @import { Item } from './lists.js'
 */
import { formatAge, formatCount, formatGauge, formatNumber, formatRate, formatTime } from './format.js'
import { byId, drawList, setAttribute, setText } from './lists.js'
import { isStopped, KINDS, markOf, reasonOf, unfinishedOf } from './map-labels.js'

const INSTANCE_TITLES = { service: 'Instance', group: 'Member', process: 'Replica' }

/** @param {Omit<MapMethod, 'unfinished'>} row @returns {Item} */
function rowItem({ name, stats, isCause }) {
  return {
    key: name,
    texts: {
      name,
      badge: isCause ? 'cause' : '',
      rate: formatRate(stats?.perSecond),
      failed: formatGauge('failed', stats?.failedPercent),
      refused: formatGauge('failed', stats?.refusedPercent),
      p50: formatTime(stats?.p50Ms),
      p99: formatTime(stats?.p99Ms),
      own: formatTime(stats?.ownMs),
    },
  }
}

/** @param {MapMethod} method @returns {Item} */
function methodItem(method) {
  const item = rowItem(method)
  const { running, oldestMs, waiting } = method.unfinished ?? {}
  const unfinished = { running: formatNumber(running), oldest: formatAge(oldestMs), waiting: formatNumber(waiting) }
  return { ...item, texts: { ...item.texts, ...unfinished } }
}

/** @param {MapInstance} instance @returns {Item} */
function instanceItem({ node, status, version, weight, zone, meta, stats, isCause }) {
  const item = rowItem({ name: node, stats, isCause })
  return {
    ...item,
    marks: { status: status === 'lost' ? 'bad' : undefined },
    texts: {
      ...item.texts,
      status,
      version: version ?? '–',
      weight: String(weight ?? '–'),
      zone: zone ?? '–',
      meta: meta ?? (status === 'lost' ? '–' : 'not received'),
    },
  }
}

/** @param {MapVertex | undefined} vertex */
export function drawDetails(vertex) {
  const panel = byId('details')
  panel.hidden = vertex === undefined
  if (vertex === undefined) return
  const { kind, name, verdict, stats, methods, instances, backlog } = vertex
  setAttribute(panel, 'data-kind', kind)
  setAttribute(panel, 'data-mark', markOf(vertex))
  const hasMeta = instances.some(({ status, meta }) => status !== 'lost' && meta !== '{}')
  panel.classList.toggle('has-meta', kind === 'service' && hasMeta)
  setText(byId('details-name'), name)
  const members = `, ${formatCount(instances.length, 'member')}, backlog of ${formatCount(backlog ?? 0, 'event')}`
  setText(byId('details-kind'), [KINDS[kind] + (kind === 'group' ? members : ''), ...unfinishedOf(vertex)].join(', '))
  setText(byId('details-verdict'), reasonOf(vertex) || (isStopped(vertex) ? 'down' : stats ? verdict : 'no stats'))
  setText(byId('methods-title'), kind === 'group' ? 'Event' : 'Method')
  setText(byId('instances-title'), INSTANCE_TITLES[kind])
  drawList('methods', methods.map(methodItem))
  drawList('instances', instances.map(instanceItem))
}
