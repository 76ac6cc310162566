/** Builds service maps of fictitious clusters for the tests of the page. */
import type { MapEdge, MapVertex, ServiceMapView, TrafficStats } from '../../../src/cli/service-map/service-map-view.ts'

export function trafficOf(perSecond: number, ms: number, failedPercent = 0): TrafficStats {
  return { perSecond, failedPercent, refusedPercent: 0, meanMs: ms, p50Ms: ms, p99Ms: 2 * ms, ownMs: ms }
}

/** The ID consists of the kind and the name, such as `service:cart`. */
export function vertexOf(id: string, changes: Partial<MapVertex> = {}): MapVertex {
  const kind = id.slice(0, id.indexOf(':')) as MapVertex['kind']
  const name = id.slice(kind.length + 1)
  const stats = changes.stats ?? trafficOf(20, 4)
  const instance = { status: 'running', version: '1.0.0', weight: 100, zone: 'a', meta: '{}', stats, isCause: false }
  return {
    id,
    kind,
    name,
    stats,
    verdict: 'healthy',
    reason: '',
    backlog: kind === 'group' ? 0 : null,
    unfinished: null,
    methods: kind === 'process' ? [] : [{ name: 'get', stats, unfinished: null, isCause: false }],
    instances: [1, 2].map((replica) => ({ ...instance, node: `${name}-${replica}` })),
    ...changes,
  }
}

export function edgeOf(from: string, to: string, changes: Partial<MapEdge> = {}): MapEdge {
  const kind = to.startsWith('group:') ? 'event' : 'call'
  return { id: `${from}>${to}`, from, to, kind, names: ['get'], stats: trafficOf(20, 4), isAffected: false, ...changes }
}

export function mapOf(vertices: readonly MapVertex[], edges: readonly MapEdge[]): ServiceMapView {
  return { vertices, edges, nodesWithoutTraffic: 0, isTruncated: false }
}

const DOMAINS = ['orders', 'users', 'search', 'billing', 'stock', 'reviews', 'shipping', 'media', 'pricing', 'support']
const TIERS = ['api', 'flow', 'rules', 'store', 'audit']

/**
 * Returns 50 services in five tiers, behind one process. Each service calls one or two services of later tiers.
 * `billing-store` is slow, and all services that depend on it are waiting.
 */
export function fiftyServices(): ServiceMapView {
  const idOf = (tier: number, domain: number): string => `service:${DOMAINS[domain % 10]}-${TIERS[tier]}`
  const ids = TIERS.flatMap((_, tier) => DOMAINS.map((_, domain) => idOf(tier, domain)))
  const links = ids.flatMap((id, index): [string, string][] => {
    const [tier, domain] = [Math.floor(index / 10), index % 10]
    const callers = tier === 0 ? ['process:web'] : [idOf(tier - 1, domain)]
    if (tier > 0 && index % 3 !== 1)
      callers.push(idOf(Math.max(0, tier - (index % 4 === 0 ? 2 : 1)), domain + 1 + (index % 4)))
    return callers.map((caller) => [caller, id])
  })
  const cause = 'service:billing-store'
  const affected = new Set([cause])
  for (const id of affected) for (const [from, to] of links) if (to === id) affected.add(from)
  const vertices = ['process:web', ...ids].map((id, index) => {
    const stats = trafficOf(5 + ((index * 37) % 400), affected.has(id) ? 700 : 1 + (index % 9))
    if (id === cause) return vertexOf(id, { stats, verdict: 'cause', reason: 'own work takes 700 ms' })
    return vertexOf(id, affected.has(id) ? { stats, verdict: 'waiting', reason: 'waits for billing-store' } : { stats })
  })
  const slow = { isAffected: true, stats: trafficOf(20, 700) }
  return mapOf(
    vertices,
    links.map(([from, to]) => edgeOf(from, to, affected.has(to) ? slow : {})),
  )
}
