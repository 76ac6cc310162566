/**
 * Records when a node loses its connection to a killed peer, and how many calls the node still sends to that peer
 * afterwards.
 */
import type { ShoalNode } from '../../../src/index.ts'

export interface PeerLoss {
  /** The wall-clock time at which a poll first found no connection. */
  readonly lostAt: number | undefined
  /** The number of calls sent to the peer between `GRACE_MS` and `WINDOW_MS` after `lostAt`. */
  readonly lateCalls: number
}

/** How long after the loss a call may still be sent to the peer. */
export const GRACE_MS = 100
/** A lost connection ejects the peer for 3 s. After that, trial calls are correct until the peer is declared dead. */
const WINDOW_MS = 1_500
const POLL_MS = 20

export class PeerWatch {
  readonly #node: ShoalNode
  readonly #peer: string
  readonly #timer: NodeJS.Timeout
  #wasConnected = false
  #lostAt: number | undefined
  #calls = 0
  #lateCalls = 0
  /** Whether the grace period had already ended at the previous poll. */
  #isLate = false

  constructor(node: ShoalNode, peer: string) {
    this.#node = node
    this.#peer = peer
    this.#poll()
    this.#timer = setInterval(() => this.#poll(), POLL_MS)
  }

  stop(): PeerLoss {
    clearInterval(this.#timer)
    this.#poll()
    return { lostAt: this.#lostAt, lateCalls: this.#lateCalls }
  }

  #poll(): void {
    const peers = this.#node.inspect().rpc.peers.peers.filter(({ node }) => node === this.#peer)
    const calls = peers.reduce((sum, peer) => sum + peer.calls, 0)
    const isConnected = peers.some(({ connections }) => connections.length > 0)
    this.#wasConnected ||= isConnected
    // The node forgets a peer without connections, so the peer's counter may restart at 0.
    const fresh = calls < this.#calls ? calls : calls - this.#calls
    this.#calls = calls
    if (this.#isLate && Date.now() - (this.#lostAt ?? 0) <= WINDOW_MS) this.#lateCalls += fresh
    if (this.#wasConnected && !isConnected) this.#lostAt ??= Date.now()
    this.#isLate = this.#lostAt !== undefined && Date.now() - this.#lostAt >= GRACE_MS
  }
}
