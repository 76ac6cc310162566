/**
 * A cheap anti-entropy check that limits how long a lost update goes unnoticed. Every few seconds, a node sends a hash
 * of all its records to a random peer. A peer with the same hash does nothing, and a peer with a different hash starts
 * a push/pull. The caller owns the timer.
 */

import { type Random, randomInt } from '../base/random.ts'
import { encodeMessage } from './records/codec.ts'
import { setHash } from './records/content-hash.ts'
import type { RegistryEffect } from './records/effects.ts'
import type { RegistryMessage, SetHash } from './records/messages.ts'
import type { ClusterView } from './view/cluster-view.ts'

interface HashCheckParts {
  readonly node: string
  readonly view: ClusterView
  readonly random: Random
  readonly emit: (effect: RegistryEffect) => void
}

/** The maximum number of push/pulls per tick that received hashes can trigger. About one in ten seconds is normal. */
const MISMATCHES_MAX = 4

/** The counters of the periodic comparison of service records with other nodes. */
export interface RecheckCounts {
  /** Hashes sent to peers. */
  readonly begun: number
  /** Hashes received that were equal to ours. */
  readonly same: number
  /** Hashes received that differed. */
  readonly different: number
}

export class HashCheck {
  readonly counts = { begun: 0, same: 0, different: 0 }
  readonly #parts: HashCheckParts
  #mismatches = 0

  constructor(parts: HashCheckParts) {
    this.#parts = parts
  }

  sendHash(): void {
    const { node, view, random, emit } = this.#parts
    const peers = view.peers()
    const peer = peers[randomInt(random, peers.length)]
    if (peer === undefined) return
    this.counts.begun++
    const bytes = encodeMessage({ kind: 'recheck', node, hash: this.#hash() })
    emit({ type: 'send', node: peer, bytes, mayBeLost: true }) // UDP is enough, because the check repeats.
  }

  /**
   * Compares a peer's hash with the local one. Returns false if the message was ignored because the sender is not a
   * live peer or the rate limit is reached.
   */
  handle({ node, hash }: RegistryMessage & { readonly kind: 'recheck' }): boolean {
    const { view, emit } = this.#parts
    if (!view.isPeer(node)) return false
    const { a, b } = this.#hash()
    if (hash.a === a && hash.b === b) {
      this.counts.same++
      return true
    }
    this.counts.different++
    if (this.#mismatches >= MISMATCHES_MAX) return false
    this.#mismatches++
    emit({ type: 'sync', node })
    return true
  }

  handleTick(): void {
    this.#mismatches = 0
  }

  #hash(): SetHash {
    return setHash(this.#parts.view.liveRecords())
  }
}
