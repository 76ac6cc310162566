/**
 * Draws the service map, and handles the selection of a vertex by mouse and keyboard.
 *
 * @import { PageView } from '../page-view.ts'
 * @import { Layout } from './map-layout.js'
 * @import { Graph } from './map-memory.js'
 */
import { byId, drawList, setAttribute, setText } from './lists.js'
import { drawDetails } from './map-details.js'
import {
  cardItem,
  edgeLabelItem,
  FINDINGS_MAX,
  findingItems,
  gapsOf,
  lastErrorOf,
  memoryWarningOf,
  summaryOf,
} from './map-labels.js'
import { curveOf, FULL_VERTICES_MAX, fitted, freeBoxOn, layOut, SCALE_MIN } from './map-layout.js'
import { withIdleParts } from './map-memory.js'

/** @type {Readonly<Record<string, readonly [x: number, y: number]>>} */
const DIRECTIONS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }

/** A map of up to this size leaves room for the nodes on the first screen. */
const SMALL_MAP_VERTICES = 8

/** @type {{ view: PageView, graph: Graph, layout: Layout, shape: string } | undefined} */
let shown
/** The vertex whose details are open. @type {string | undefined} */
let selected
/** The vertex under the mouse or with the keyboard focus, whose edges are emphasized. @type {string | undefined} */
let pointed
/** The map is a single tab stop, which is the vertex that last had the focus. @type {string | undefined} */
let tabStop
/** @type {((texts: readonly string[]) => boolean) | undefined} */
let matches

/** @param {PageView} view @param {typeof matches} predicate The filter. Vertices that it does not match are faded. */
export function showMap(view, predicate) {
  const graph = withIdleParts(view.map, performance.now())
  const shape = JSON.stringify([graph.vertices, graph.edges].map((items) => items.map(({ id }) => id)))
  const layout = shown?.shape === shape ? shown.layout : layOut(graph, nameHeights(graph, view))
  shown = { view, graph, shape, layout }
  matches = predicate
  draw()
}

/**
 * Measures the name on each card, because a long name wraps and makes its card taller.
 * @param {Graph} graph @param {PageView} view
 */
function nameHeights({ vertices }, view) {
  byId('map').className = vertices.length > FULL_VERTICES_MAX ? 'compact' : ''
  drawCards(vertices, view)
  return [...byId('vertices').querySelectorAll('.name')].map((name) => name.clientHeight)
}

/** @param {Graph['vertices']} vertices @param {PageView} view */
function drawCards(vertices, view) {
  const cards = vertices.map((vertex) => cardItem(vertex, view))
  drawList('vertices', cards)
}

function draw() {
  if (shown === undefined) return
  const { view, graph, layout } = shown
  byId('map').classList.toggle('empty', graph.vertices.length === 0)
  const isSmall = graph.vertices.length <= SMALL_MAP_VERTICES && selected === undefined
  byId('map').classList.toggle('small', isSmall)
  const findings = findingItems(view)
  drawList('findings', findings.slice(0, FINDINGS_MAX))
  const subjects = findings.slice(0, FINDINGS_MAX).map(({ key }) => key)
  setText(byId('last-error'), lastErrorOf(subjects, view))
  setText(byId('details-error'), selected === undefined ? '' : lastErrorOf([selected], view))
  for (const finding of byId('findings').querySelectorAll('button')) finding.tabIndex = 0
  setText(byId('map-summary'), summaryOf(view, findings.length - subjects.length))
  setText(byId('memory-warning'), memoryWarningOf(view))
  setText(byId('map-gaps'), gapsOf(view.map))
  drawDetails(graph.vertices.find(({ id }) => id === selected))
  const viewport = byId('viewport')
  viewport.style.minHeight = isSmall ? `${Math.ceil(layout.size.height * SCALE_MIN) + 3}px` : ''
  // The margin keeps rounding errors from adding scroll bars.
  const placed = fitted(layout, { width: viewport.offsetWidth - 2, height: viewport.offsetHeight - 2 })
  for (const [name, pixels] of Object.entries(placed.size)) viewport.style.setProperty(`--${name}`, `${pixels}px`)
  viewport.style.setProperty('--scale', String(placed.scale))
  drawVertices(graph, placed, view)
  drawEdges(graph, placed)
}

/** Hides an element that has no point. @param {Element | undefined} element @param {{ x: number, y: number }} [point] */
function place(element, point) {
  const style = { left: `${point?.x}px`, top: `${point?.y}px`, visibility: point === undefined ? 'hidden' : '' }
  if (element instanceof HTMLElement) Object.assign(element.style, style)
}

/** @param {Graph} graph @param {Layout} placed @param {PageView} view */
function drawVertices({ vertices }, { centers }, view) {
  drawCards(vertices, view)
  const [leftmost] = [...centers].sort(([, a], [, b]) => a.x - b.x || a.y - b.y)
  const stop = centers.has(tabStop ?? '') ? tabStop : leftmost?.[0]
  vertices.forEach(({ id, name, instances }, index) => {
    place(byId('vertices').children[index], centers.get(id))
    const button = byId('vertices').children[index]?.querySelector('button') ?? null
    button?.style.setProperty('min-height', `${centers.get(id)?.height}px`)
    setAttribute(button, 'tabindex', id === stop ? '0' : '-1')
    setAttribute(button, 'aria-expanded', String(id === selected))
    button?.classList.toggle('faded', matches?.([name, ...instances.map(({ node }) => node)]) === false)
  })
}

/** @param {Graph} graph @param {Layout} placed */
function drawEdges({ edges }, placed) {
  const subject = [pointed, selected].find((id) => placed.centers.has(id ?? ''))
  const items = edges.map((edge, index) => {
    const emphasis = subject === undefined ? undefined : [edge.from, edge.to].includes(subject) ? 'high' : 'low'
    const state = edge.stats === null ? 'idle' : edge.isAffected ? 'affected' : 'normal'
    const attributes = { 'data-kind': edge.kind, 'data-state': state, 'data-emphasis': emphasis }
    // If not all labels fit, the most urgent labels are shown.
    const urgency = emphasis === 'high' ? 3 : Number(edge.isAffected) + Math.sign(edge.stats?.failedPercent ?? 0)
    return { ...edgeLabelItem(edge), attributes, urgency, index }
  })
  drawList('edges', items)
  const paths = byId('edges').querySelectorAll('path')
  for (const [index, edge] of edges.entries()) setAttribute(paths[index] ?? null, 'd', curveOf(placed, edge))
  drawList('edge-labels', items)
  const labels = [...byId('edge-labels').children]
  const sizes = labels.map((label) => ({ width: label.clientWidth, height: label.clientHeight }))
  // A compact map has no room between its cards, so its labels may cover them.
  const boxes = placed.isCompact ? [] : [...placed.centers.values()]
  for (const { index } of items.sort((a, b) => b.urgency - a.urgency)) {
    const box = sizes[index]?.width && paths[index] ? freeBoxOn(paths[index], sizes[index], boxes) : undefined
    if (box !== undefined) boxes.push(box)
    place(labels[index], box)
  }
}

/** @param {EventTarget | null} target */
function vertexAt(target) {
  const row = target instanceof Element ? target.closest('#vertices > *, #findings > *') : null
  return row?.getAttribute('data-key') ?? undefined
}

/** @param {string | undefined} id */
function focusVertex(id) {
  const button = [...byId('vertices').children].find((card) => vertexAt(card) === id)?.querySelector('button')
  button?.focus()
  button?.scrollIntoView({ block: 'nearest', inline: 'nearest' })
}

/** @param {string | undefined} id */
function select(id) {
  const focused = id ?? selected
  selected = id
  draw()
  byId('details').scrollIntoView({ block: 'nearest' })
  focusVertex(focused)
}

/**
 * Returns the nearest vertex in a direction.
 * @param {Layout} layout @param {string} id @param {readonly [number, number]} direction
 */
function neighbourOf({ centers }, id, [byX, byY]) {
  const from = centers.get(id) ?? { x: 0, y: 0 }
  const candidates = [...centers].flatMap(([other, { x, y }]) => {
    const ahead = (x - from.x) * byX + (y - from.y) * byY
    const aside = Math.abs((x - from.x) * byY + (y - from.y) * byX)
    // Up and down stay in their column and left and right go to the next column, so every vertex can be reached.
    const distance = byX === 0 ? ahead + 1_000 * aside : 1_000 * ahead + aside
    return ahead > 1 ? { other, distance } : []
  })
  return candidates.sort((a, b) => a.distance - b.distance)[0]?.other
}

byId('map').addEventListener('click', ({ target }) => {
  const id = vertexAt(target)
  if (id !== undefined) select(id === selected ? undefined : id)
  else if (target === byId('details-close')) select(undefined)
})
for (const type of ['pointerover', 'pointerout', 'focusin', 'focusout']) {
  byId('vertices').addEventListener(type, ({ target }) => {
    pointed = type.endsWith('out') ? undefined : vertexAt(target)
    if (type === 'focusin') tabStop = pointed
    // A redraw itself can move the focus, and must not be reentered.
    requestAnimationFrame(draw)
  })
}
document.addEventListener('keydown', (event) => {
  const [id, direction] = [vertexAt(event.target), DIRECTIONS[event.key]]
  if (event.key === 'Escape' && selected !== undefined) select(undefined)
  if (shown === undefined || id === undefined || direction === undefined || event.altKey || event.metaKey) return
  event.preventDefault()
  focusVertex(neighbourOf(shown.layout, id, direction) ?? id)
})
window.addEventListener('resize', draw)
