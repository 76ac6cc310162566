/** Leader election: keeps one instance of a long-running worker active somewhere in the cluster. */

import { asError } from '../base/errors.ts'
import { createFault } from '../base/faults.ts'
import { messageOf } from '../base/names.ts'
import { checkOptions, checkValue, flag, ms, type Rules } from '../base/options.ts'
import type { ShoalNode } from '../index.ts'
import { WORKER_HEALTHY_MS } from './job-log.ts'
import { type Outcome, WORKER_ID_PREFIX } from './lease.ts'
import { RUNNING_TTL_MS } from './lease-client.ts'
import { abortOnRead } from './lease-deadline.ts'
import { type LeaseRequest, participantOf } from './participant.ts'
import type { Run } from './run.ts'
import { idRule, QUORUM_RULES, type QuorumOptions, type WorkContext } from './run-once.ts'

/** Options of {@link keepOne}. */
export interface KeepOptions extends QuorumOptions {
  /**
   * How long a frozen process keeps the worker, in ms from 2,000 to 45,000. After this time without a renewal, another
   * node takes over, and the old worker's signal is aborted as soon as its process resumes. Any stall of this length
   * interrupts the worker. By default, the worker moves when its node is declared dead, which takes about 34 s.
   */
  readonly lease?: number
  /**
   * Gives each attempt its own signal, which is also aborted when the work throws or returns. That stops whatever the
   * attempt has left running. Default true.
   */
  readonly abortOnFailure?: boolean
}

/** This node's candidacy for a worker, returned by {@link keepOne}. */
export interface Worker extends AsyncDisposable {
  /** Withdraws this node. If the work is running here, aborts its signal and waits for it to return. */
  stop(): Promise<void>
}

/** A shorter lease could expire at the arbiters before its owner has noticed that two renewals have failed. */
const LEASE_MS_MIN = 2_000
const OPTIONS: Rules<KeepOptions> = { lease: ms(LEASE_MS_MIN, RUNNING_TTL_MS), abortOnFailure: flag, ...QUORUM_RULES }
const BACKOFF_MS = 1_000
const BACKOFF_MS_MAX = 30_000
/** After this many failures in a row, the node releases the lease during each backoff. */
const FAILURES_BEFORE_RELEASE = 3
/** The shortest backoff after such a release. It gives every standby node time to poll the lease. */
const TAKEOVER_MS = 3_000

/**
 * Keeps a long-running worker active on one of the nodes that call `keepOne` with this name (best-effort leader
 * election). Another node takes over when the current one leaves or is declared dead. Resolves immediately, without
 * waiting for the election.
 *
 * The work must return when its `signal` is aborted. If it returns or throws earlier, the node emits a `fault` and
 * restarts the work after a backoff of 1 to 30 s. After three failures in a row, another node can take over.
 *
 * Two workers can overlap, for example during a network partition without a `quorum`. With more than about 30 nodes,
 * only 16 standbys poll every second. If those are all drained or have just stopped, failover takes up to 30 s longer.
 * In the metrics, a worker counts as successful once a node has held it for five minutes.
 *
 * @example
 * ```ts
 * import { setTimeout as sleep } from 'node:timers/promises'
 *
 * const worker = await keepOne(node, 'cleanup', async ({ signal }) => {
 *   while (!signal.aborted) {
 *     await deleteExpiredSessions()
 *     await sleep(1_000)
 *   }
 * })
 * await worker.stop()
 * ```
 */
export async function keepOne(
  node: ShoalNode,
  name: string,
  work: (context: WorkContext) => unknown,
  options: KeepOptions = {},
): Promise<Worker> {
  checkValue('name', name, idRule)
  const { quorum } = checkOptions('keepOne', options, OPTIONS)
  const participant = participantOf(node)
  const report = (reason: 'worker-failed' | 'election-failed', message: string, cause: unknown): void =>
    node.report(createFault('SERVICE_FAILED', reason, message, cause))
  const abortsOnFailure = options.abortOnFailure ?? true
  let run: Run | undefined
  const stopping = new AbortController()
  const isStopped = (): boolean => stopping.signal.aborted
  const request: LeaseRequest = { rememberMs: 0, retry: true, quorum, leaseMs: options.lease, isAbandoned: isStopped }
  const { clock } = participant
  /** The number of consecutive failures on this node, and the backoff after the last one. Both outlast a lease. */
  let failures = 0
  let backoffMs = 0

  /** Runs the work once. Work that stops although its signal is not aborted has failed, even if it returns. */
  async function attempt(signal: AbortSignal): Promise<Outcome> {
    const startedAt = clock.now()
    let thrown: { readonly error: unknown } | undefined
    try {
      await work({ signal })
    } catch (error) {
      thrown = { error }
    }
    const ranMs = clock.now() - startedAt
    if (ranMs >= WORKER_HEALTHY_MS) failures = 0
    if (ranMs > BACKOFF_MS_MAX) backoffMs = 0
    if (signal.aborted) return thrown === undefined ? 'succeeded' : 'aborted'

    const isReleasing = ++failures >= FAILURES_BEFORE_RELEASE
    backoffMs = Math.min(BACKOFF_MS_MAX, Math.max(2 * backoffMs, isReleasing ? TAKEOVER_MS : BACKOFF_MS))
    const what = thrown === undefined ? 'returned' : `failed: ${messageOf(asError(thrown.error))}`
    const unless = isReleasing ? ' unless another node takes over' : ''
    report(
      'worker-failed',
      `the work of keepOne '${name}' ${what}; restarting it in ${backoffMs} ms${unless}`,
      thrown?.error,
    )
    return 'failed'
  }

  /** Restarts the work with exponential backoff until the signal is aborted or the work has failed too often. */
  async function supervise({ signal }: Run): Promise<Outcome> {
    if (signal.aborted) return 'aborted'
    for (;;) {
      const outcome = await (abortsOnFailure ? withOwnSignal(signal, attempt) : attempt(signal))
      if (outcome !== 'failed' || failures >= FAILURES_BEFORE_RELEASE) return outcome
      if (!(await clock.sleep(backoffMs, signal)) || signal.aborted) return outcome
    }
  }

  /**
   * Competes for the lease, and runs the work whenever this node holds it. Resolves after `stop`, or when the node
   * closes.
   */
  async function campaign(): Promise<void> {
    while (!isStopped()) {
      const result = await participant.acquire(WORKER_ID_PREFIX + name, request).catch((cause: unknown) => {
        report('election-failed', `keepOne '${name}' cannot join the election: ${messageOf(asError(cause))}`, cause)
      })
      run = result?.name === 'acquired' ? result.run : undefined
      const outcome = run === undefined || isStopped() ? undefined : await supervise(run)
      await run?.end(outcome)
      if (isStopped()) return
      const backoff = outcome === 'failed' ? clock.sleep(backoffMs, stopping.signal) : participant.backOff(BACKOFF_MS)
      if (!(await backoff)) return
    }
  }

  const finished = campaign()
  const stop = (): Promise<void> => {
    stopping.abort()
    run?.abort('the worker was stopped')
    participant.wake()
    return finished
  }
  return { stop, [Symbol.asyncDispose]: stop }
}

/** Runs an attempt with a signal that is aborted together with the run's signal, or else when the attempt is over. */
function withOwnSignal(ofRun: AbortSignal, attempt: (signal: AbortSignal) => Promise<Outcome>): Promise<Outcome> {
  const controller = new AbortController()
  const abort = (): void => {
    ofRun.removeEventListener('abort', abort)
    controller.abort(ofRun.reason)
  }
  ofRun.addEventListener('abort', abort)
  abortOnRead(controller.signal, () => ofRun.aborted, abort) // Reading the run's signal checks its lease.
  return attempt(controller.signal).finally(abort)
}
