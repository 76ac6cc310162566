/** Takes a heap snapshot, and attributes the reachable bytes to the fields and variables that hold them. */
import { json } from 'node:stream/consumers'
import { getHeapSnapshot } from 'node:v8'

/** Bytes by holder. A holder is a private field, such as `Publisher.#index`, or a variable with a collection. */
export type BytesByHolder = Record<string, number>

interface Snapshot {
  readonly snapshot: { meta: { node_fields: string[]; node_types: [string[]]; edge_types: [string[]] } }
  readonly nodes: number[]
  readonly edges: number[]
  readonly strings: string[]
}

interface HeapObject {
  readonly type: string
  readonly name: string
  readonly bytes: number
  readonly references: { readonly type: string; readonly name: string; readonly target: number }[]
}

/** Each edge has a type, a name and a target. */
const EDGE_FIELDS = 3
/** These change as V8 compiles and optimizes. */
const ENGINE_TYPES = new Set(['code', 'object shape', 'number'])
const COLLECTIONS = new Set(['Map', 'Set', 'Array'])

async function readHeap(): Promise<HeapObject[]> {
  const { snapshot, nodes, edges, strings } = (await json(getHeapSnapshot())) as Snapshot
  const { node_fields: fields, node_types: nodeTypes, edge_types: edgeTypes } = snapshot.meta
  const objects: HeapObject[] = []
  let edge = 0
  for (let offset = 0; offset < nodes.length; offset += fields.length) {
    const read = (field: string): number => nodes[offset + fields.indexOf(field)]!
    const references: HeapObject['references'] = []
    for (let left = read('edge_count'); left > 0; left--, edge += EDGE_FIELDS) {
      const type = edgeTypes[0][edges[edge]!]!
      const name = type === 'property' || type === 'context' ? strings[edges[edge + 1]!]! : ''
      if (type !== 'weak') references.push({ type, name, target: edges[edge + 2]! / fields.length })
    }
    // The bundler puts an underscore before the name of a class that refers to itself.
    const name = strings[read('name')]!.replace(/^_/, '')
    objects.push({ type: nodeTypes[0][read('type')]!, name, bytes: read('self_size'), references })
  }
  return objects
}

/** Measures what the instances of `rootClass` can reach, except through the classes, variables and holders in `skipped`. */
export async function measureHolders(rootClass: string, skipped: ReadonlySet<string>): Promise<BytesByHolder> {
  const objects = await readHeap()
  const holders = new Map<HeapObject, string>()
  for (const object of objects)
    if (object.type === 'object' && object.name === rootClass) holders.set(object, rootClass)
  const sizes: BytesByHolder = {}
  // The loop also visits the entries that it adds, which makes it a breadth-first search.
  for (const [{ type, name, bytes, references }, holder] of holders) {
    if (ENGINE_TYPES.has(type) || name.startsWith('system / NativeContext')) continue
    if (type === 'object' && skipped.has(name)) continue
    if (type !== 'hidden') sizes[holder] = (sizes[holder] ?? 0) + bytes
    for (const reference of references) {
      const target = objects[reference.target]!
      let next = holder
      if (reference.name.startsWith('#')) next = `${name}.${reference.name}`
      else if (reference.type === 'context' && COLLECTIONS.has(target.name)) next = reference.name
      if (!holders.has(target) && !skipped.has(next)) holders.set(target, next)
    }
  }
  return sizes
}
