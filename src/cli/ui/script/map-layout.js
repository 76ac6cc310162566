/**
 * Positions the vertices and edges of the service map, with callers on the left. The layout depends only on which
 * vertices and edges exist, and never on their stats.
 *
 * @import { GraphLabel, Point } from '@dagrejs/dagre'
 * @import { Graph } from './map-memory.js'
 *
 * @typedef {{ width: number, height: number }} Size
 * @typedef {object} Layout
 * @property {Size} size
 * @property {Size} card The size of a vertex without its name. `map.css` has the same widths.
 * @property {boolean} isCompact Whether the cards are small, and the edges have no room for labels.
 * @property {ReadonlyMap<string, Point & Size>} centers The center and the size of each vertex.
 * @property {ReadonlyMap<string, readonly Point[]>} routes The points that each edge passes between its two ends.
 */
import { Graph as LayoutGraph, layout } from '@dagrejs/dagre'

/** A column with more vertices than `columnMax` is wrapped into several columns. */
const FULL = {
  columnMax: 6,
  card: { width: 190, height: 60 },
  label: { width: 64, height: 30 },
  gaps: { nodesep: 26, edgesep: 8, ranksep: 22, marginx: 16, marginy: 18 },
}
const COMPACT = {
  columnMax: 13,
  card: { width: 168, height: 19 },
  label: { width: 0, height: 0 },
  gaps: { nodesep: 5, edgesep: 0, ranksep: 44, marginx: 12, marginy: 12 },
}
export const FULL_VERTICES_MAX = 16
/** Larger graphs are not laid out with other alignments, because each attempt blocks the page. */
const ATTEMPT_EDGES_MAX = 150
/** @type {readonly GraphLabel[]} */
const ALIGNMENTS = [{ align: 'UL' }, { align: 'DL' }, { align: 'UR' }, { align: 'DR' }]
/** The shape of the space that a laptop screen has for the map. */
const ASPECT_RATIO = 2.3
/** Below this scale the text would be too small, so the map scrolls instead. */
export const SCALE_MIN = 0.75
const SCALE_MAX = 1.25
const STRETCH_MAX = 1.6
/** The positions that a label may have, as fractions of the length of its edge, with the preferred position first. */
const LABEL_STOPS = [0.5, 0.4, 0.6, 0.3, 0.7, 0.2, 0.8, 0.12, 0.88]

/**
 * Tries several layouts, and returns the one that fits a wide screen best. A later attempt must be clearly better.
 * @param {Graph} parts @param {readonly number[]} nameHeights One for each vertex. @returns {Layout}
 */
export function layOut(parts, nameHeights) {
  const graph = { ...parts, nameHeights }
  const plain = attempt(graph, {}, [])
  const ties = wrappingTies(plain)
  const first = ties.length === 0 ? plain : attempt(graph, {}, ties)
  const others = graph.edges.length > ATTEMPT_EDGES_MAX ? [] : ALIGNMENTS.map((each) => attempt(graph, each, ties))
  const extentOf = (/** @type {Layout} */ { size }) => Math.max(size.width, ASPECT_RATIO * size.height)
  return [first, ...others].reduce((best, each) => (extentOf(each) < 0.9 * extentOf(best) ? each : best), plain)
}

/**
 * Returns invisible edges that arrange the vertices of each overlong column in rows. Without them, all services that
 * one gateway calls, or that have no traffic, would form a single column.
 * @param {Layout} plain
 */
function wrappingTies({ centers, isCompact }) {
  const { columnMax } = isCompact ? COMPACT : FULL
  const topFirst = [...centers].sort(([, a], [, b]) => a.y - b.y).map(([id]) => id)
  const columns = Map.groupBy(topFirst, (id) => centers.get(id)?.x)
  return [...columns.values()].flatMap((ids) => {
    const perRow = Math.ceil(ids.length / columnMax)
    return ids.flatMap((to, index) => (index % perRow === 0 ? [] : { from: ids[index - 1] ?? to, to }))
  })
}

/**
 * @param {Graph & { nameHeights: readonly number[] }} graph @param {GraphLabel} options
 * @param {readonly { from: string, to: string }[]} ties @returns {Layout}
 */
function attempt({ vertices, edges, nameHeights }, options, ties) {
  const isCompact = vertices.length > FULL_VERTICES_MAX
  const { card, label, gaps } = isCompact ? COMPACT : FULL
  const graph = new LayoutGraph({ multigraph: true })
  graph.setGraph({ rankdir: 'LR', ...gaps, ...options })
  // dagre uses its keys as property names, so it gets numbers instead of names from the network.
  const keys = new Map(vertices.map(({ id }, index) => [id, `v${index}`]))
  const keyOf = (/** @type {string} */ id) => keys.get(id) ?? ''
  const links = edges.map(({ id, from, to }, index) => ({ id, v: keyOf(from), w: keyOf(to), name: `e${index}` }))
  for (const [index, height] of nameHeights.entries())
    graph.setNode(`v${index}`, { ...card, height: card.height + height })
  for (const { v, w, name } of links) graph.setEdge(v, w, { ...label, labelpos: 'c' }, name)
  for (const { from, to } of ties) graph.setEdge(keyOf(from), keyOf(to), { weight: 10 }, 'tie')
  if (vertices.length > 0) layout(graph)
  const { width = 0, height = 0 } = graph.graph()
  return {
    card,
    isCompact,
    size: { width, height },
    centers: new Map(vertices.map(({ id }) => [id, graph.node(keyOf(id))])),
    routes: new Map(links.map((link) => [link.id, graph.edge(link).points.slice(1, -1)])),
  }
}

/**
 * Scales a layout to the available space, and spreads its vertices in the direction that has room left.
 * @param {Layout} natural @param {Size} space @returns {Layout & { scale: number }}
 */
export function fitted(natural, space) {
  const { width, height } = natural.size
  const scale = Math.max(SCALE_MIN, Math.min(SCALE_MAX, space.width / width, space.height / height))
  const stretch = (/** @type {number} */ ratio) => Math.max(1, Math.min(STRETCH_MAX, ratio / scale))
  const [byX, byY] = [stretch(space.width / width), stretch(space.height / height)]
  const move = (/** @type {Point} */ { x, y }) => ({ x: x * byX, y: y * byY })
  return {
    ...natural,
    scale,
    size: { width: width * byX, height: height * byY },
    centers: new Map([...natural.centers].map(([id, center]) => [id, { ...center, ...move(center) }])),
    routes: new Map([...natural.routes].map(([id, points]) => [id, points.map(move)])),
  }
}

/**
 * Returns the SVG path of an edge. The path leaves and enters the cards at their sides.
 * @param {Layout} placed @param {{ id: string, from: string, to: string }} edge
 */
export function curveOf({ card, centers, routes }, { id, from, to }) {
  const origin = { x: 0, y: 0 }
  const route = routes.get(id) ?? []
  /** The edges of a card are spread along its side, so that their arrows do not cover each other. */
  const sideOf = (center = origin, toward = origin) => ({
    x: center.x + Math.sign(toward.x - center.x) * (card.width / 2 + 1),
    y: center.y + 0.45 * card.height * Math.tanh((toward.y - center.y) / 150),
  })
  const [start, end] = [sideOf(centers.get(from), route[0]), sideOf(centers.get(to), route.at(-1))]
  // Every second point lies in a column of cards. The edge crosses that column horizontally, between two cards.
  const half = (Math.sign(end.x - start.x) * card.width) / 2
  const crossings = route.flatMap(({ x, y }, index) =>
    index % 2 === 0
      ? []
      : [
          { x: x - half, y },
          { x: x + half, y },
        ],
  )
  const points = [start, ...crossings, end]
  const curves = points.slice(1).map(({ x, y }, index) => {
    const last = points[index] ?? start
    const middle = (last.x + x) / 2
    return `C${middle},${last.y} ${middle},${y} ${x},${y}`
  })
  return `M${start.x},${start.y}${curves.join('')}`
}

/**
 * Finds a position on a path at which a label overlaps none of the given boxes. Returns undefined if there is none.
 * @param {SVGPathElement} path @param {Size} label @param {readonly (Point & Size)[]} boxes Each point is a center.
 */
export function freeBoxOn(path, { width, height }, boxes) {
  for (const stop of LABEL_STOPS) {
    const { x, y } = path.getPointAtLength(stop * path.getTotalLength())
    const overlaps = (/** @type {Point & Size} */ box) =>
      Math.abs(box.x - x) < (box.width + width) / 2 + 1 && Math.abs(box.y - y) < (box.height + height) / 2 + 1
    if (!boxes.some(overlaps)) return { x, y, width, height }
  }
  return undefined
}
