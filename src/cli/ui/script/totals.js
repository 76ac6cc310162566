/**
 * Draws the tiles that summarize the nodes and the cards of the map.
 *
 * @import { Gauge, Mark, PageView } from '../page-view.ts'
 */
import { firstFew, formatGauge, formatNumber, formatTime, PERCENT_GAUGES } from './format.js'
import { byId, drawTrend, setAttribute, setText } from './lists.js'
import { failedPercentOf, hasIncident, markOf } from './map-labels.js'

/** @param {string} id @param {{ value: string, note: string, mark?: Mark | undefined }} total */
function drawTotal(id, { value, note, mark }) {
  setText(byId(id).querySelector('.value'), value)
  setText(byId(id).querySelector('.note'), note)
  setAttribute(byId(id).querySelector('.value'), 'data-high', mark)
}

/**
 * Returns the value of each card for a gauge. Callers only repeat the values of a cause, so they are left out.
 * @param {Gauge} gauge @param {PageView['map']} map @returns {{ name: string, value: number, mark: Mark | undefined }[]}
 */
function cardValues(gauge, map) {
  const isTime = gauge === 'p99'
  if (!isTime && gauge !== 'failed') return []
  return map.vertices.flatMap((vertex) => {
    const { id, kind, name, stats, backlog, verdict } = vertex
    if (verdict === 'waiting' || (verdict === 'healthy' && kind === 'process')) return []
    if (backlog && !isTime) return []
    const own = stats?.perSecond ? (isTime ? stats.p99Ms : failedPercentOf(vertex, map)) : null
    // A cause does not measure the calls that queue or never reach it, so its callers may see much worse values.
    const incoming = map.edges.filter(({ to }) => to === id && verdict !== 'healthy')
    const seen = Math.max(0, ...incoming.map(({ stats }) => stats[isTime ? 'p99Ms' : 'failedPercent'] ?? 0))
    const [label, value] = seen > 2 * (own ?? 0) ? [`calls to ${name}`, seen] : [name, own]
    if (value === null) return []
    if (isTime) return { name: label, value, mark: verdict === 'healthy' ? undefined : markOf(vertex) }
    return { name: label, value, mark: value >= 1 ? 'bad' : undefined }
  })
}

/** @param {PageView} shown */
export function drawTotals({ map, nodes, trend }) {
  const living = nodes.filter(({ life, state }) => life === 'lives' && state !== 'unknown')
  const unknown = nodes.filter(({ state }) => state === 'unknown').length
  const died = nodes.filter(({ life }) => life === 'died').map(({ name }) => name)
  const unhealthy = living.filter(({ mark }) => mark === 'bad' || mark === 'odd').length
  const all = living.length + unknown + died.length
  const others = unknown > 0 ? `no answer from ${unknown}` : unhealthy > 0 ? `${unhealthy} with problems` : ''
  drawTotal('alive', {
    value: all === living.length ? String(all) : `${living.length} of ${all}`,
    note: died.length === 0 || unknown > 0 ? others : `${died.length} died: ${firstFew(died).join(', ')}`,
    mark: all === living.length ? undefined : 'bad',
  })
  const figures = living.flatMap((node) => node.figures ?? [])
  const calls = figures.reduce((sum, each) => sum + (each.calls ?? 0), 0)
  drawTotal('calls', { value: figures.length === 0 ? '–' : formatNumber(calls), note: '' })
  drawTrend(byId('calls'), trend)
  for (const gauge of /** @type {const} */ (['failed', 'p99', 'lag', 'memoryUsed'])) {
    const ofCards = cardValues(gauge, map)
    const ofNodes = living.flatMap(({ name, marks, figures }) => {
      const value = figures?.[gauge] ?? null
      return value === null ? [] : { name, value, mark: marks[gauge] }
    })
    const isOnMap = ofCards.length > 0 && (map.nodesWithoutTraffic === 0 || hasIncident({ map }))
    const [worst] = (isOnMap ? ofCards : [...ofCards, ...ofNodes]).sort((a, b) => b.value - a.value)
    if (worst === undefined) drawTotal(gauge, { value: '–', note: '' })
    else {
      const value = PERCENT_GAUGES.includes(gauge) ? formatGauge(gauge, worst.value) : formatTime(worst.value)
      drawTotal(gauge, { value, note: worst.value === 0 ? '' : worst.name, mark: worst.mark })
    }
  }
}
