/**
 * Sorts the instances and the traffic rows of all nodes into a graph of services, consumer groups and processes.
 * shoal's own services are left out. `verdicts.ts` judges the graph, and `service-map.ts` turns it into a view.
 */

import { isBuiltIn } from '../../base/names.ts'
import { patternProblem } from '../../events/event-name.ts'
import { NO_GROUP, PatternTree } from '../../events/subscriptions/pattern-tree.ts'
import type { Party } from '../../node/diagnostics/traffic.ts'
import type { Instance } from '../../registry/index.ts'
import { groupsOf } from '../consumer-groups.ts'
import { describeMeta } from '../instance-meta.ts'
import type { LostInstance } from '../lost-instances.ts'
import type { NodeRow } from '../stats-board.ts'
import type { Unfinished } from '../unfinished-calls.ts'
import { processNames } from './process-names.ts'
import { hasEnded, type Measured } from './traffic-summary.ts'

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
  /** The running and waiting calls or events. For a process, these are the events of its subscribers. */
  readonly unfinished: Unfinished[]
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
  /** The calls that wait at the callers. They may be older than all of `measured`. */
  readonly waiting: Unfinished[]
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
  for (const row of living) builder.addUnfinished(row)
  for (const { name } of living) builder.addReplica(name)
  return {
    vertices: [...builder.vertices.values()],
    edges: [...builder.edges.values()],
    nodes: new Map(rows.map((row) => [row.name, row])),
    isTruncated: builder.isTruncated || living.some(({ traffic }) => traffic?.some(({ isTruncated }) => isTruncated)),
  }
}

/** Returns the methods or events that are sent along an edge. */
export function namesOf({ measured, waiting }: Edge): string[] {
  return [...new Set([...measured.map(({ row }) => row), ...waiting].map(({ method }) => method))]
}

/** Returns the method or the pattern of a row. It is '' for the waiting events of a group with several patterns. */
export function methodOf({ methods }: Vertex, { kind, name, method }: Unfinished): string {
  if (kind === 'pattern') return name
  return method === '' && methods.size === 1 ? ([...methods][0] ?? '') : method
}

export function reportsUnfinished(row: NodeRow | undefined): boolean {
  return row?.traffic?.at(-1)?.unfinished !== undefined
}

function measuredOf({ name, traffic = [] }: NodeRow): Measured[] {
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
      unfinished: [],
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
      const callee = this.vertex(to.kind, name)
      if (callee !== undefined) this.#edge(from, measured.node, callee)?.measured.push(measured)
    }
  }

  addUnfinished({ name: node, traffic = [] }: NodeRow): void {
    for (const row of traffic.at(-1)?.unfinished ?? []) {
      const { kind, name, from } = row
      if (isBuiltIn(name)) continue
      const vertex = kind === 'pattern' ? this.vertex('process', this.#processOf(node)) : this.vertex(kind, name)
      vertex?.unfinished.push({ ...row, node })
      if (vertex !== undefined && from !== undefined) this.#edge(from, node, vertex)?.waiting.push({ ...row, node })
    }
  }

  addReplica(node: string): void {
    this.vertices.get(`process:${this.#processOf(node)}`)?.instances.set(node, RUNNING)
  }

  #edge({ kind, name }: Party, node: string, to: Vertex): Edge | undefined {
    const isProcess = kind === 'process' || isBuiltIn(name)
    const from = isProcess ? this.vertex('process', this.#processOf(node)) : this.vertex(kind, name)
    if (from === undefined || from === to) return undefined
    const id = JSON.stringify([from.id, to.id])
    const known = this.edges.get(id)
    if (known !== undefined || !this.#hasRoom(this.edges, EDGES_MAX)) return known
    const edge: Edge = { id, from, to, measured: [], waiting: [] }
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
