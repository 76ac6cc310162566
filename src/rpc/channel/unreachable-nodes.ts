/** Remembers the nodes whose connection broke or stopped responding. Calls try the instances of such a node last. */
import type { Candidate } from '../api/directory.js'

const UNREACHABLE_MS = 3_000
const NODES_MAX = 4_096

type Run = Pick<Candidate, 'node' | 'bootId'>

export class UnreachableNodes {
  /** How often a node has become unreachable. */
  total = 0
  readonly #nodes = new Map<string, { readonly bootId: string; readonly until: number }>()

  has({ node, bootId }: Run, now: number): boolean {
    if (this.#nodes.size === 0) return false
    const entry = this.#nodes.get(node)
    return entry?.bootId === bootId && now < entry.until
  }

  add(run: Run, now: number): void {
    if (!this.has(run, now)) this.total++
    if (this.#nodes.size >= NODES_MAX) this.#nodes.clear()
    this.#nodes.set(run.node, { bootId: run.bootId, until: now + UNREACHABLE_MS })
  }

  delete({ node }: Run): void {
    this.#nodes.delete(node)
  }

  count(now: number): number {
    return [...this.#nodes.values()].filter(({ until }) => now < until).length
  }
}
