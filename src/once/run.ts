/**
 * The state machine of a lease that this node holds. It renews the lease while the work runs, aborts the work if the
 * lease is in doubt, and releases the lease when the work is over. README.md has the state diagram.
 */
import { detached } from '../rpc/index.ts'
import { isLastParticipant, reportInterruption, reportNoSuccessor } from './interruptions.ts'
import { isInterrupted, isWorkerId, type Lease, type LeaseOwner, type Outcome } from './lease.ts'
import {
  countGrants,
  isConflict,
  type LeaseClient,
  type LeaseOptions,
  type OnceParts,
  type Reply,
  RUNNING_TTL_MS,
} from './lease-client.ts'
import { LeaseDeadline } from './lease-deadline.ts'

export const LEAVING = 'this node is leaving'
/**
 * A run with `retry` must stop before another node takes it over. It is aborted after two failed renewals, which take
 * 2 × (200 + 400) ms. If this node is declared dead sooner, the arbiters delay the takeover (`lease-table.ts`).
 */
const RETRY_RENEWAL_INTERVAL_MS = 200
const RENEWAL_TIMEOUT_MS = 400
const RENEWAL_INTERVAL_MS = 1_000

export interface RunParts extends OnceParts {
  readonly client: LeaseClient
  readonly owner: LeaseOwner
  readonly options: LeaseOptions
}

export class Run {
  readonly #finalLease = Promise.withResolvers<Lease>()
  /** Resolves with the final lease when the run reaches the state `released`. */
  readonly released: Promise<Lease> = this.#finalLease.promise
  readonly #parts: RunParts
  readonly #controller = new AbortController()
  /** Cancels the timers of the renewals and of the deadline, which would keep a finished run in memory. */
  readonly #timers = new AbortController()
  /** Every node that may have stored this lease, and must therefore be notified of its release. */
  readonly #arbiters: Set<string>
  /** In `aborting`, the work has been asked to stop but has not returned. */
  #state: 'running' | 'aborting' | 'releasing' | 'released' = 'running'
  /** Whether the arbiters have decided that another node's run of the same ID continues. */
  #hasLostToRival = false
  /** Exists only for a worker with the option `lease`. */
  readonly #deadline: LeaseDeadline | undefined
  /** When the signal was aborted, by the lease clock. */
  #abortedAt = 0
  /** Whether this node has already reported the run as lost, because the work outlasted `drain`. */
  #isReportedLost = false

  constructor(parts: RunParts, grants: readonly string[], sentAt: number) {
    this.#parts = parts
    this.#arbiters = new Set(grants)
    const { leaseMs } = parts.options
    this.#deadline = leaseMs === undefined ? undefined : new LeaseDeadline(parts.node.clock, leaseMs, sentAt)
    const expire = (): void => this.abort(`the lease was not renewed for ${leaseMs} ms`)
    void this.#deadline?.enforce(this.signal, this.#timers.signal, expire)
    void this.#renewWhileRunning()
  }

  /** The signal for the work. */
  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** Whether this is the run of a `keepOne` worker, as opposed to a job. */
  get isWorker(): boolean {
    return isWorkerId(this.#parts.owner.id) && this.#parts.options.isLock !== true
  }

  /** Asks the work to stop. The lease stays in place until `end` is called. */
  abort(reason: string): void {
    if (this.#state !== 'running') return
    this.#state = 'aborting'
    this.#abortedAt = this.#parts.clock.now()
    this.#controller.abort(new Error(reason))
  }

  /** Reports work that has outlasted `drain`, unless another participant remains to report it. */
  handleNodeLeft(): void {
    const { node, log, owner } = this.#parts
    const isUnfinished = this.#state === 'running' || this.#state === 'aborting'
    if (!isUnfinished || this.#isReportedLost || isWorkerId(owner.id) || !isLastParticipant(this.#parts)) return
    this.#isReportedLost = true
    log.countOutcome(owner.id, 'lost')
    const what = `may not have finished: it was still running on node '${node.name}' when 'drain' ran out`
    reportInterruption(this.#parts, owner, 'lost', what)
    reportNoSuccessor(this.#parts, owner)
  }

  /**
   * Releases the lease, and reports a run that was aborted or lost. Must be called when the work has returned or
   * thrown, without an outcome only if the outcome is unknown. Further calls do nothing.
   */
  async end(outcome?: Outcome): Promise<void> {
    if (this.#state === 'releasing' || this.#state === 'released') return
    this.#state = 'releasing'
    const { node, client, log, owner, options } = this.#parts
    if (outcome !== undefined && !this.#isReportedLost) log.countOutcome(owner.id, outcome)
    if (isInterrupted(outcome) && !this.#isReportedLost) {
      const why = this.signal.aborted ? `: ${this.signal.reason.message}` : ''
      reportInterruption(this.#parts, owner, outcome, `was ${outcome} on node '${node.name}' before it finished${why}`)
      if (this.signal.reason?.message === LEAVING && isLastParticipant(this.#parts))
        reportNoSuccessor(this.#parts, owner)
    }
    // Unfinished work must not block the node that repeats the work, or the node that is still running it.
    const isFreed = isInterrupted(outcome) && (options.retry || this.#hasLostToRival)
    await this.#release(client.finalLease(owner, isFreed ? 0 : options.rememberMs, outcome))
  }

  /** Frees the ID of a run whose work has not started, without recording a run. */
  async skip(): Promise<void> {
    const { client, owner } = this.#parts
    this.#state = 'releasing'
    await this.#release({ ...client.finalLease(owner, 0), skipped: true })
  }

  async #release(lease: Lease): Promise<void> {
    const { client, roster } = this.#parts
    this.#timers.abort('released')
    const arbiters = new Set([...this.#arbiters, ...roster.arbiters()])
    await detached(() => client.release([...arbiters], lease))
    this.#state = 'released'
    this.#finalLease.resolve(lease)
  }

  /**
   * A job keeps its lease while it is aborting, because it may be slow to stop and may still succeed. A worker does
   * not, so that a worker that hangs after its signal was aborted is eventually replaced. A worker with a short lease
   * gets as long to stop as any other worker, unless that lease has already expired.
   */
  #shouldRenew(): boolean {
    if (this.#state !== 'aborting') return this.#state === 'running'
    const { node, clock, roster, owner, options } = this.#parts
    const hasLeft = roster.member(node.name) === undefined
    if (this.#hasLostToRival || hasLeft) return false
    if (!isWorkerId(owner.id) || options.isLock) return true
    const lastsUntil = clock.now() + (options.leaseMs ?? 0)
    return this.#deadline?.hasPassed() === false && lastsUntil < this.#abortedAt + RUNNING_TTL_MS
  }

  async #renewWhileRunning(): Promise<void> {
    const { node, clock, client, roster, owner, options } = this.#parts
    const { retry, quorum = 0 } = options
    let failures = 0
    const intervalMs = retry ? RETRY_RENEWAL_INTERVAL_MS : RENEWAL_INTERVAL_MS
    while ((await clock.sleep(intervalMs, this.#timers.signal)) && this.#shouldRenew()) {
      const arbiters = roster.voters(quorum)
      for (const arbiter of arbiters) this.#arbiters.add(arbiter)
      const sentAt = node.clock.now()
      const replies = await client.sendToAll(arbiters, client.runningLease(owner, options), RENEWAL_TIMEOUT_MS)
      const responses = replies.filter((reply) => !(reply instanceof Error))
      const winner = winningRival(responses)
      this.#hasLostToRival = winner !== undefined
      if (winner !== undefined) this.abort(`node '${winner.node}' is running the same work`)
      failures = countGrants(replies) < quorum || roster.isIsolated(responses.length) ? failures + 1 : 0
      if (failures === 0) this.#deadline?.extend(sentAt)
      if (retry && failures > 1) this.abort('this node cannot reach enough other nodes to renew its lease')
    }
    this.abort('this node was closed') // has no effect if the loop ended because the state changed
  }
}

/**
 * Two nodes can hold the same lease after a network partition heals. The majority of the responding arbiters decides
 * which run continues, and the oldest arbiter breaks a tie. Returns the other node's lease if that node wins.
 */
function winningRival(responses: readonly Reply[]): Lease | undefined {
  const rivals = responses.filter(isConflict).filter(({ phase }) => phase !== 'asks')
  const isTie = 2 * rivals.length === responses.length
  return 2 * rivals.length > responses.length || (isTie && rivals[0] === responses[0]) ? rivals[0] : undefined
}
