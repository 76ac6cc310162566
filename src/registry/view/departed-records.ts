/**
 * Decides when the service records of members that have died or left are released. A member that returns without a
 * restart is callable at once if its records were kept. Otherwise every node must fetch them again.
 *
 * A member that has left rarely returns. A dead member may only be partitioned, together with most of the cluster, so
 * its records are kept until new members have replaced it. A node therefore holds hardly more records than it did when
 * the cluster was at its largest.
 */
import type { MemberView } from '../records/effects.ts'

/** The records of this many dead members, and of this many members that left, are always kept. */
const KEPT_MIN = 16

export class DepartedRecords {
  readonly #live = new Set<string>()
  /** The departed members whose records are kept, oldest departure first. */
  readonly #dead = new Set<string>()
  readonly #left = new Set<string>()
  #livePeak = 0

  /** Records a member's new state. Returns the member whose records must now be released, if there is one. */
  handleState(node: string, state: MemberView['state']): string | undefined {
    for (const nodes of [this.#live, this.#dead, this.#left]) nodes.delete(node)
    if (state === 'dead') this.#dead.add(node)
    else if (state === 'left') this.#left.add(node)
    else if (state !== 'gone') this.#live.add(node)
    this.#livePeak = Math.max(this.#livePeak, this.#live.size)
    return (
      takeOldest(this.#left, KEPT_MIN) ?? takeOldest(this.#dead, Math.max(KEPT_MIN, this.#livePeak - this.#live.size))
    )
  }
}

function takeOldest(nodes: Set<string>, keptMax: number): string | undefined {
  if (nodes.size <= keptMax) return undefined
  const [oldest] = nodes
  if (oldest !== undefined) nodes.delete(oldest)
  return oldest
}
