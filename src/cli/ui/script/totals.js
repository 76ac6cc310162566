/**
 * Draws the tiles that summarize the nodes and the cards of the map.
 *
 * @import { Gauge, Mark, PageView } from '../page-view.js'
 */
import { formatGauge, formatNumber, formatTime, PERCENT_GAUGES, shortName } from './format.js'
import { byId, drawTrend, setAttribute, setText } from './lists.js'
import { failedPercentOf, markOf } from './map-labels.js'

/** @param {string} id @param {{ value: string, note: string, mark?: Mark | undefined }} total */
function drawTotal(id, { value, note, mark }) {
  setText(byId(id).querySelector('.value'), value)
  setText(byId(id).querySelector('.note'), note)
  setAttribute(byId(id).querySelector('.value'), 'data-high', mark)
}

/**
 * Returns the values that the cards show for a gauge.
 * @param {Gauge} gauge @param {PageView['map']} map @returns {{ name: string, value: number, mark: Mark | undefined }[]}
 */
function cardValues(gauge, map) {
  return map.vertices.flatMap((vertex) => {
    const { name, stats, backlog, verdict } = vertex
    if (stats === null || stats.perSecond === 0) return []
    const mark = verdict === 'healthy' ? undefined : markOf(vertex)
    if (gauge === 'p99' && stats.p99Ms !== null) return { name, value: stats.p99Ms, mark }
    const value = failedPercentOf(vertex, map)
    return gauge === 'failed' && !backlog ? { name, value, mark: value >= 1 ? 'bad' : undefined } : []
  })
}

/** @param {PageView} shown */
export function drawTotals({ map, nodes, trend }) {
  const living = nodes.filter(({ life }) => life === 'lives')
  const died = nodes.filter(({ life }) => life === 'died').map(({ name }) => name)
  const unhealthy = living.filter(({ mark }) => mark === 'bad' || mark === 'odd').length
  const others = unhealthy > 0 ? `${unhealthy} with problems` : ''
  drawTotal('alive', {
    value: died.length === 0 ? String(living.length) : `${living.length} of ${living.length + died.length}`,
    note: died.length === 0 ? others : `${died.length} died: ${died.map(shortName).join(', ')}`,
    mark: died.length === 0 ? undefined : 'bad',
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
    const isOnMap = ofCards.length > 0 && map.nodesWithoutTraffic === 0
    const [worst] = (isOnMap ? ofCards : [...ofCards, ...ofNodes]).sort((a, b) => b.value - a.value)
    if (worst === undefined) drawTotal(gauge, { value: '–', note: '' })
    else {
      const value = PERCENT_GAUGES.includes(gauge) ? formatGauge(gauge, worst.value) : formatTime(worst.value)
      drawTotal(gauge, { value, note: worst.value === 0 ? '' : shortName(worst.name), mark: worst.mark })
    }
  }
}
