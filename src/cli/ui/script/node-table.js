/**
 * Draws the table of nodes, and decides the order of its rows.
 *
 * @import { Gauge, NodeView } from '../page-view.ts'
 * @import { Item } from './lists.js'
 */
import { formatGauge, PERCENT_GAUGES } from './format.js'
import { byId, drawList, setAttribute, setText } from './lists.js'

/** Rows that are sorted by a gauge are reordered at most this often. */
const ORDER_MS = 5_000
const NAMES = new Intl.Collator('en', { numeric: true })
/** @type {readonly Gauge[]} */
const GAUGES = [...PERCENT_GAUGES, 'calls', 'refused', 'running', 'p50', 'p99', 'made', 'madeP99', 'lag', 'memory']
const LIVES = ['lives', 'died', 'gone']

let sorting = { column: 'state', isReversed: false }
/**
 * The position of each node in the table, and when it was computed.
 * @type {{ positions: Map<string, number>, at: number }}
 */
let order = { positions: new Map(), at: 0 }
/** Tracked with pointer events, because `:hover` sticks after a tap on a touch screen. */
let isMouseOnRows = false

/** @param {boolean} isOnRows */
export function setMouseOnRows(isOnRows) {
  isMouseOnRows = isOnRows
}

/** Sorts by this column, or reverses the order if the table is already sorted by it. @param {string} column */
export function sortBy(column) {
  sorting = { column, isReversed: column === sorting.column && !sorting.isReversed }
  order.positions.clear()
  byId('table').scrollTop = 0
}

/**
 * Sorts by the selected column, with the highest value first. Live nodes always stay above dead nodes.
 * @param {readonly NodeView[]} nodes
 */
function sorted(nodes) {
  const { column, isReversed } = sorting
  /**
   * The server sends nodes sorted by severity, so the index is the key for the state column.
   * @param {NodeView} node @param {number} index
   */
  const sizeOf = ({ figures, upMs }, index) =>
    column === 'state' ? -index : column === 'up' ? upMs : (figures?.[/** @type {Gauge} */ (column)] ?? null)
  const sign = isReversed ? -1 : 1
  return nodes
    .map((node, index) => ({ ...node, size: sizeOf(node, index) }))
    .sort(
      (a, b) =>
        LIVES.indexOf(a.life) - LIVES.indexOf(b.life) ||
        Number(a.size === null) - Number(b.size === null) ||
        sign * ((b.size ?? 0) - (a.size ?? 0)) ||
        (column === 'name' ? sign : 1) * NAMES.compare(a.name, b.name),
    )
}

/** Whether the mouse or the keyboard focus is on the table, in which case rows must not move. */
function isPointedAt() {
  return isMouseOnRows || byId('nodes').querySelector(':focus-visible') !== null
}

/** @param {readonly NodeView[]} nodes */
export function inOrder(nodes) {
  const isDue = sorting.column === 'state' || performance.now() - order.at >= ORDER_MS
  const isNew = order.positions.size === 0
  if (isNew || (isDue && !isPointedAt()))
    order = { positions: new Map(sorted(nodes).map(({ name }, index) => [name, index])), at: performance.now() }
  /** New nodes go below the live nodes until the next sort. @param {NodeView} node */
  const positionOf = ({ name }) => order.positions.get(name) ?? last + 0.5
  const live = nodes.filter(({ life }) => life === 'lives')
  const last = Math.max(-1, ...live.map(({ name }) => order.positions.get(name) ?? -1))
  return [...nodes].sort((a, b) => positionOf(a) - positionOf(b))
}

/** @param {NodeView} node @returns {Item} */
function nodeItem({ name, mark, state, troubles, tags, up, figures, marks, address, trend }) {
  const readings = GAUGES.map((gauge) => [gauge, formatGauge(gauge, figures?.[gauge])])
  return {
    key: name,
    mark,
    marks,
    trend,
    texts: {
      name,
      state,
      address,
      tags: tags.join(' '),
      up: up ?? '–',
      troubles: troubles.join(', '),
      ...Object.fromEntries(readings),
      ...((figures?.memoryUsed ?? null) === null ? { memoryUsed: '' } : {}),
    },
  }
}

/**
 * @param {readonly NodeView[]} nodes The nodes that match the filter.
 * @param {{ isExpanded: boolean, isFiltered: boolean }} state
 */
export function drawNodes(nodes, { isExpanded, isFiltered }) {
  const count = (/** @type {(node: NodeView) => boolean} */ test) => nodes.filter(test).length
  // While the user points at the table, a row stays visible even if its node leaves.
  const held = new Set(isPointedAt() ? [...byId('nodes').children].map((row) => row.getAttribute('data-key')) : [])
  const isOpen = isExpanded || (isFiltered && nodes.every(({ life }) => life === 'gone'))
  drawList('nodes', nodes.filter(({ name, life }) => life !== 'gone' || isOpen || held.has(name)).map(nodeItem))
  const unhealthy = count(({ life, mark }) => life === 'lives' && (mark === 'bad' || mark === 'odd'))
  const problems = unhealthy === 0 ? '' : ` · ${unhealthy} with problems`
  setText(byId('nodes-count'), `${count(({ life }) => life === 'lives')}${problems}`)
  const gone = ['dead', 'left'].flatMap((state) => {
    const found = count((node) => node.life === 'gone' && node.state === state)
    return found === 0 ? [] : `${found} ${state}`
  })
  byId('fold').hidden = gone.length === 0
  setAttribute(byId('fold'), 'aria-expanded', String(isOpen))
  setText(byId('fold'), `Former members: ${gone.join(', ')}`)
  const usage = 'Stats for the last 10 s. Click a name to filter, Esc to clear, ↑ ↓ to move.'
  setText(byId('hint'), isPointedAt() ? 'Sorting is paused while you point at the table.' : usage)
  for (const button of document.querySelectorAll('[data-sort]')) {
    const isUp = sorting.isReversed !== (sorting.column === 'name')
    const direction =
      button.getAttribute('data-sort') !== sorting.column ? undefined : isUp ? 'ascending' : 'descending'
    setAttribute(button.parentElement, 'aria-sort', direction)
  }
}
