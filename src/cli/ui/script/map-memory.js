/**
 * Keeps vertices and edges on the map for a while after their traffic has stopped, so that a brief gap in the traffic
 * does not change the layout.
 *
 * @import { MapEdge, MapVertex, ServiceMapView } from '../../service-map/service-map-view.ts'
 *
 * @typedef {Omit<MapEdge, 'stats'> & { stats: MapEdge['stats'] | null }} Edge An idle edge has no stats.
 * @typedef {{ vertices: readonly MapVertex[], edges: readonly Edge[] }} Graph
 */

const KEEP_MS = 5 * 60_000
/** The most vertices or edges that are kept without traffic, because callers can send any number of names. */
const IDLE_MAX = 200

/** @type {Map<string, { item: MapVertex, seenAt: number }>} */
const seenVertices = new Map()
/** @type {Map<string, { item: Edge, seenAt: number }>} */
const seenEdges = new Map()

/**
 * Returns the current items and the idle items, sorted by ID.
 * @template {{ id: string }} T
 * @param {Map<string, { item: T, seenAt: number }>} seen @param {readonly T[]} current @param {number} now
 * @param {(item: T) => T} asIdle
 */
function merge(seen, current, now, asIdle) {
  for (const { id } of current) seen.delete(id)
  for (const [id, { seenAt }] of seen) if (now - seenAt > KEEP_MS || seen.size > IDLE_MAX) seen.delete(id)
  const idle = [...seen.values()].map(({ item }) => asIdle(item))
  for (const item of current) seen.set(item.id, { item, seenAt: now })
  return [...current, ...idle].sort((a, b) => (a.id < b.id ? -1 : 1))
}

/** @param {ServiceMapView} map @param {number} now @returns {Graph} */
export function withIdleParts(map, now) {
  const vertices = merge(seenVertices, map.vertices, now, (vertex) => ({
    ...vertex,
    verdict: /** @type {const} */ ('healthy'),
    isOnlySlow: false,
    reason: '',
    stats: null,
    methods: [],
    instances: [],
    backlog: null,
    unfinished: null,
  }))
  const ids = new Set(vertices.map(({ id }) => id))
  const edges = merge(seenEdges, map.edges, now, (edge) => ({ ...edge, stats: null, isAffected: false }))
  return { vertices, edges: edges.filter(({ from, to }) => ids.has(from) && ids.has(to)) }
}
