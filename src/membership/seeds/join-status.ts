/**
 * Decides whether this node counts as having joined its cluster. It has not joined while the nodes that refuse it,
 * because of a different `cluster` or `keys`, outnumber the members that it knows. A Kubernetes API that does not
 * list the pods counts as such a node, because nothing then shows that this node is the first one. If no seed answers for a few
 * seconds, or for `readyAloneAfter`, the node counts as the first member of a new cluster. The status never reverts, so
 * that neither a partition nor later nodes with other keys can take a running node out of service.
 */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import type { JoinResult } from '../core/effects.ts'
import { explainResults, isFailure } from './seed.ts'

interface Refusal extends JoinResult {
  readonly at: number
}

/**
 * A node that is alone retries its seeds every few seconds, so a refusal older than this came from a node that has
 * gone.
 */
const REFUSAL_TTL_MS = 60_000
const REFUSALS_MAX = 64

export class JoinStatus {
  readonly #refusals = new Map<string, Refusal>()
  /** Why this node does not start a cluster of its own yet. */
  #whyWaiting: string | undefined = 'no seed has answered yet'
  #hasJoined = false

  handleRefusal(by: HostPort, error: string, now: number): void {
    const address = formatHostPort(by)
    this.#addRefusal({ seed: address, address, error, at: now })
  }

  handlePodsListed(seed: string, error: string | undefined, now: number): void {
    if (error === undefined) this.#refusals.delete(seed)
    else this.#addRefusal({ seed, address: '', error, at: now })
  }

  handleAnswer(from: HostPort): void {
    this.#refusals.delete(formatHostPort(from))
  }

  /**
   * Called after a round in which every seed was tried and none may still be starting. `others` counts the live peers.
   * A node that is alone keeps waiting while a seed in `awaited` fails, because a cluster may be running there. Snapshot
   * members do not count, because nothing removes them from the snapshot when they are gone.
   */
  handleRound(others: number, now: number, awaited: readonly JoinResult[] = []): void {
    const failed = awaited.filter((result) => result.seed !== 'snapshot' && isFailure(result)).map(withoutUserError)
    this.#whyWaiting = failed.length === 0 ? undefined : `no seed has answered yet: ${explainResults(failed)}`
    this.#hasJoined ||= this.whyOut(others, now) === undefined
  }

  /** Explains why this node has not joined, or returns undefined if it has. */
  whyOut(others: number, now: number): string | undefined {
    if (this.#hasJoined) return undefined
    for (const [address, { at }] of this.#refusals) if (now - at > REFUSAL_TTL_MS) this.#refusals.delete(address)
    if (this.#refusals.size > others) return explainResults([...this.#refusals.values()])
    return others > 0 ? undefined : this.#whyWaiting
  }

  #addRefusal(refusal: Refusal): void {
    if (this.#refusals.size < REFUSALS_MAX || this.#refusals.has(refusal.seed))
      this.#refusals.set(refusal.seed, refusal)
  }
}

/** The probes show the explanation without authentication, and the error of a seed function can quote a secret. */
function withoutUserError(result: JoinResult): JoinResult {
  return result.seed.startsWith('function ') ? { ...result, error: 'see the fault JOIN_FAILED' } : result
}
