/**
 * Sorts the instances and the traffic rows of all nodes into a graph of services, consumer groups and processes.
 * shoal's own services are left out. `verdicts.ts` judges the graph, and `service-map.ts` turns it into a view.
 */

import { isBuiltIn } from '../../base/names.js'
import { patternProblem } from '../../events/event-name.js'
import { NO_GROUP, PatternTree } from '../../events/subscriptions/pattern-tree.js'
import type { Party } from '../../node/diagnostics/traffic.js'
import type { Instance } from '../../registry/index.js'
import { groupsOf } from '../consumer-groups.js'
import { describeMeta } from '../instance-meta.js'
import type { LostInstance } from '../lost-instances.js'
import type { NodeRow } from '../stats-board.js'
import { processNames } from './process-names.js'
import { hasEnded, type Measured } from './traffic-summary.js'

export interface Vertex {
  readonly id: string
  readonly kind: Party['kind']
  readonly name: string
  /** The instances, members or replicas by node. */
  readonly instances: Map<string, VertexInstance>
  /** The announced methods or patterns. */
  readonly methods: Set<string>
  /** The rows of the handled calls or events. */
  readonly served: Measured[]
  readonly incoming: Edge[]
  readonly outgoing: Edge[]
  backlog: number
  backlogWithoutMember: number
  /** Why a publisher regards the waiting events of a group as at risk. */
  backlogProblem?: string
}

interface VertexInstance {
  readonly status: string
  readonly version?: string | undefined
  readonly weight?: number | undefined
  readonly meta?: string | null
}

export interface Edge {
  readonly id: string
  readonly from: Vertex
  readonly to: Vertex
  /** The rows that the callers report. */
  readonly measured: Measured[]
}

export interface ServiceGraph {
  readonly vertices: readonly Vertex[]
  readonly edges: readonly Edge[]
  readonly nodes: ReadonlyMap<string, NodeRow>
  readonly isTruncated: boolean
}

const VERTICES_MAX = 500
const EDGES_MAX = 2_000
const RUNNING: VertexInstance = { status: 'running' }

export function graphOf(
  rows: readonly NodeRow[],
  instances: readonly Instance[],
  lost: readonly LostInstance[],
): ServiceGraph {
  const builder = new GraphBuilder(rows, instances)
  // What exists is added before the names that callers send, so that those names cannot use up the limit first.
  for (const { service, node, version, groups = [] } of lost) {
    builder.vertex('service', service)?.instances.set(node, { status: 'lost', version })
    for (const group of groups) builder.vertex('group', group)?.instances.set(node, { status: 'lost' })
  }
  for (const instance of instances) builder.addInstance(instance)
  const living = rows.filter(({ state }) => state !== 'dead')
  for (const row of living) builder.addBacklogs(row)
  const measured = living.flatMap(measuredOf)
  for (const each of measured) if (each.row.from === undefined) builder.addServed(each)
  const exists = ({ row }: Measured): boolean => builder.vertices.has(`${row.to.kind}:${row.to.name}`)
  for (const each of [...measured.filter(exists), ...measured.filter((each) => !exists(each))]) builder.addCalls(each)
  for (const { name } of living) builder.addReplica(name)
  return {
    vertices: [...builder.vertices.values()],
    edges: [...builder.edges.values()],
    nodes: new Map(rows.map((row) => [row.name, row])),
    isTruncated: builder.isTruncated || living.some(({ traffic }) => traffic?.some(({ isTruncated }) => isTruncated)),
  }
}

export function measuredOf({ name, traffic = [] }: Pick<NodeRow, 'name' | 'traffic'>): Measured[] {
  const windowMs = traffic.reduce((sum, { forMs }) => sum + forMs, 0)
  // Each sample repeats the calls that are still running.
  const current = traffic.flatMap(({ rows }, index) => (index === traffic.length - 1 ? rows : rows.filter(hasEnded)))
  return current.map((row) => ({ row, node: name, windowMs }))
}

class GraphBuilder {
  readonly vertices = new Map<string, Vertex>()
  readonly edges = new Map<string, Edge>()
  isTruncated = false
  readonly #processNames: Map<string, string>
  /** The subscribers without a group. A publisher does not report which processes they are in. */
  readonly #listeners = new PatternTree<{ pattern: string; group: string; process: string }>()
  readonly #listenerKeys = new Set<string>()

  constructor(rows: readonly NodeRow[], instances: readonly Instance[]) {
    this.#processNames = processNames(rows.map(({ name }) => name))
    // A node that is named after a container ID is recognized by its first service.
    for (const { node, service } of instances)
      if (this.#processNames.get(node) === '' && !isBuiltIn(service)) this.#processNames.set(node, service)
  }

  /** Finds or adds a vertex. Returns undefined for shoal's own names and at the limit. */
  vertex(kind: Party['kind'], name: string): Vertex | undefined {
    const id = `${kind}:${name}`
    const known = this.vertices.get(id)
    if (known !== undefined || (kind !== 'process' && isBuiltIn(name))) return known
    if (!this.#hasRoom(this.vertices, VERTICES_MAX)) return undefined
    const vertex: Vertex = {
      id,
      kind,
      name,
      instances: new Map(),
      methods: new Set(),
      served: [],
      incoming: [],
      outgoing: [],
      backlog: 0,
      backlogWithoutMember: 0,
    }
    this.vertices.set(id, vertex)
    return vertex
  }

  addInstance(instance: Instance): void {
    const add = (vertex: Vertex | undefined, details: VertexInstance, methods: readonly string[] = []): void => {
      vertex?.instances.set(instance.node, details)
      for (const method of methods) vertex?.methods.add(method)
    }
    const { service, status, version, weight, methods } = instance
    add(this.vertex('service', service), { status, version, weight, meta: describeMeta(instance) }, methods)
    for (const { group, events } of groupsOf(instance)) add(this.vertex('group', group), { status }, events)
  }

  addBacklogs({ name, traffic = [] }: NodeRow): void {
    for (const { group, members, held, heldWithoutMember, queued, problem } of traffic.at(-1)?.groups ?? []) {
      const vertex = this.vertex('group', group)
      if (vertex === undefined) continue
      if (members > 0 && !vertex.instances.has(name)) vertex.instances.set(name, RUNNING)
      if (problem !== undefined) vertex.backlogProblem = problem
      vertex.backlog += held + queued
      vertex.backlogWithoutMember += heldWithoutMember
    }
  }

  addServed(measured: Measured): void {
    const { to, method: pattern } = measured.row
    if (to.kind !== 'process') return void this.vertex(to.kind, to.name)?.served.push(measured)
    const process = this.#processOf(measured.node)
    const key = JSON.stringify([pattern, process])
    // An invalid pattern could make matching expensive.
    if (this.#listenerKeys.has(key) || patternProblem(pattern) !== undefined) return
    if (!this.#hasRoom(this.#listenerKeys, VERTICES_MAX)) return
    this.#listenerKeys.add(key)
    this.#listeners.add({ pattern, group: NO_GROUP, process })
  }

  addCalls(measured: Measured): void {
    const { from, to, method } = measured.row
    if (from === undefined || isBuiltIn(to.kind === 'service' ? to.name : method)) return
    const names = to.kind === 'process' ? this.#listenersOf(method) : [to.name]
    for (const name of new Set(names)) {
      const isProcess = from.kind === 'process' || isBuiltIn(from.name)
      const callee = this.vertex(to.kind, name)
      if (callee === undefined) continue
      const caller = isProcess
        ? this.vertex('process', this.#processOf(measured.node))
        : this.vertex(from.kind, from.name)
      if (caller !== undefined && caller !== callee) this.#edge(caller, callee)?.measured.push(measured)
    }
  }

  addReplica(node: string): void {
    this.vertices.get(`process:${this.#processOf(node)}`)?.instances.set(node, RUNNING)
  }

  #edge(from: Vertex, to: Vertex): Edge | undefined {
    const id = JSON.stringify([from.id, to.id])
    const known = this.edges.get(id)
    if (known !== undefined || !this.#hasRoom(this.edges, EDGES_MAX)) return known
    const edge: Edge = { id, from, to, measured: [] }
    this.edges.set(id, edge)
    from.outgoing.push(edge)
    to.incoming.push(edge)
    return edge
  }

  #listenersOf(event: string): string[] {
    return (this.#listeners.find(event).get(NO_GROUP) ?? []).map(({ process }) => process)
  }

  #processOf(node: string): string {
    return this.#processNames.get(node) || 'process'
  }

  #hasRoom({ size }: { readonly size: number }, max: number): boolean {
    this.isTruncated ||= size >= max
    return size < max
  }
}
