/**
 * Draws the tiles that summarize all nodes.
 *
 * @import { Mark, PageView } from '../page-view.js'
 */
import { formatGauge, formatNumber, PERCENT_GAUGES, shortName } from './format.js'
import { byId, drawTrend, setAttribute, setText } from './lists.js'

/** @param {string} id @param {{ value: string, note: string, mark?: Mark | undefined }} total */
function drawTotal(id, { value, note, mark }) {
  setText(byId(id).querySelector('.value'), value)
  setText(byId(id).querySelector('.note'), note)
  setAttribute(byId(id).querySelector('.value'), 'data-high', mark)
}

/** @param {PageView} shown */
export function drawTotals({ nodes, trend }) {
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
    const [worst] = living
      .flatMap(({ name, marks, figures }) => {
        const value = figures?.[gauge] ?? null
        return value === null ? [] : { name, value, mark: marks[gauge] }
      })
      .sort((a, b) => b.value - a.value)
    if (worst === undefined) drawTotal(gauge, { value: '–', note: '' })
    else {
      const time = worst.value < 1_000 ? `${formatNumber(worst.value)} ms` : `${(worst.value / 1_000).toFixed(1)} s`
      const value = PERCENT_GAUGES.includes(gauge) ? formatGauge(gauge, worst.value) : time
      drawTotal(gauge, { value, note: worst.value === 0 ? '' : shortName(worst.name), mark: worst.mark })
    }
  }
}
