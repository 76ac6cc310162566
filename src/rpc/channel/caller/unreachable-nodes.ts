/**
 * Remembers the nodes whose connection broke or stopped responding. Calls try the instances of such a node last until
 * it answers again. While calls keep asking about the node, it is pinged or dialled in the background, so no call has
 * to serve as a trial.
 */
import { BoundedMap } from '../../../base/bounded-map.ts'
import type { PeerTarget } from './peer.ts'

/** The time before the first background check. It doubles with each check. */
const CHECK_MS = 500
/** The longest time between two checks, while calls need the node. */
const CHECK_MS_MAX = 4_000
/** A node that no call has asked about for this long is usually gone, and is no longer counted. */
const COUNTED_MS = 10_000
const NODES_MAX = 4_096

type Run = Pick<PeerTarget, 'node' | 'bootId'>

interface Entry {
  readonly bootId: string
  backoffMs: number
  checkAt: number
  firstCheckAt?: number
}

/** A node that calls need. It has answered none of the background checks, which span `forMs`. */
export type UnreachableNode = Run & { readonly forMs: number }

export class UnreachableNodes {
  /** How often a node has become unreachable. */
  total = 0
  readonly #check: (target: PeerTarget) => void
  readonly #nodes = new BoundedMap<string, Entry>(NODES_MAX)

  /** `check` contacts a node in the background. Call `delete` if the node answers. */
  constructor(check: (target: PeerTarget) => void) {
    this.#check = check
  }

  has(target: PeerTarget, now: number): boolean {
    if (this.#nodes.size === 0) return false
    const entry = this.#nodes.get(target.node)
    if (entry?.bootId !== target.bootId) return false
    if (now >= entry.checkAt) {
      entry.backoffMs = Math.min(CHECK_MS_MAX, 2 * entry.backoffMs)
      entry.checkAt = now + entry.backoffMs
      entry.firstCheckAt ??= now
      this.#check(target)
    }
    return true
  }

  add({ node, bootId }: Run, now: number): void {
    if (this.#nodes.get(node)?.bootId === bootId) return
    this.total++
    this.#nodes.set(node, { bootId, backoffMs: CHECK_MS, checkAt: now + CHECK_MS })
  }

  delete({ node }: Run): void {
    this.#nodes.delete(node)
  }

  count(now: number): number {
    return this.list(now).length
  }

  list(now: number): UnreachableNode[] {
    return [...this.#nodes].flatMap(([node, { bootId, checkAt, backoffMs, firstCheckAt = now }]) =>
      now < checkAt + COUNTED_MS ? { node, bootId, forMs: Math.max(0, checkAt - backoffMs - firstCheckAt) } : [],
    )
  }
}
