/**
 * Reports runs that were aborted or lost. The owner reports an aborted run. A lost run is reported by the oldest
 * arbiter, or by the node that takes the run over before that arbiter has noticed the loss. If the last
 * participant leaves, it reports its unfinished runs itself.
 */
import { createFault } from '../base/faults.ts'
import { hasSameOwner, isInterrupted, isWorkerId, type Lease, type LeaseOwner } from './lease.ts'
import { FREE_TTL_MS, type OnceParts } from './lease-client.ts'
import type { LeaseTable } from './lease-table.ts'

/** An interrupted run with `retry` is reported as `NOT_RUN` if no node has claimed its ID after this time. */
const TAKEOVER_LIMIT_MS = 10_000
/** Each arbiter gives the next older arbiter this much time to report a run, so that the cluster emits one fault. */
const REPORT_DELAY_MS = 3_000
/** An arbiter's change to a lease must supersede that lease, but not the owner's next message, which is one step higher. */
const ARBITER_STEP = 0.25

/** Workers are not reported, because it is normal for a worker to move to another node. */
export function reportInterruption(
  { node, log }: OnceParts,
  { id, again }: LeaseOwner,
  outcome: 'aborted' | 'lost',
  what: string,
): void {
  if (isWorkerId(id)) return
  if (!again) log.countMissed(id)
  const next = again ? '; a node that calls runOnce with this ID runs it again' : ''
  node.report(createFault(again ? 'RUN_INTERRUPTED' : 'NOT_RUN', outcome, `'${id}' ${what}${next}`))
}

/** Whether no other participant is left to repeat or report the runs of this node. */
export function isLastParticipant({ node, roster }: OnceParts): boolean {
  return roster.participants().every((name) => name === node.name)
}

/** Reports an interrupted run with `retry` on the last participant, which leaves before a takeover would be overdue. */
export function reportNoSuccessor({ node, log }: OnceParts, { id, again }: LeaseOwner): void {
  if (!again || isWorkerId(id)) return
  log.countMissed(id)
  const message = `'${id}' was interrupted on node '${node.name}', and no other node uses shoal/once yet to run it again`
  node.report(createFault('NOT_RUN', 'not-repeated', message))
}

/** Reports the run as lost, and returns the lease that records this outcome. */
function reportLoss(parts: OnceParts, lease: Lease): Lease {
  const what = `may not have finished: node '${lease.node}', which was running it, has exited or is unreachable`
  const end = lease.again ? ({ phase: 'free', keepMs: FREE_TTL_MS } as const) : ({ phase: 'ended' } as const)
  const lost: Lease = { ...lease, ...end, outcome: 'lost', step: lease.step + ARBITER_STEP }
  parts.log.record(lost)
  parts.log.countOutcome(lost.id, 'lost')
  reportInterruption(parts, lease, 'lost', what)
  return lost
}

/**
 * Reports a lost run that a round of claims has replaced. There is nothing to report if an arbiter already knows how the
 * run ended, or if both an arbiter and this node still consider its owner alive. An arbiter that has merely not learned
 * of the death yet may never report the run, because its next sync overwrites the lease with a claim.
 */
export function reportTakeover(parts: OnceParts, replaced: readonly Lease[], conflict: Lease | undefined): void {
  const lost = replaced.find(({ phase }) => phase === 'runs')
  if (lost === undefined) return
  const isOwnerAlive = parts.roster.member(lost.node)?.bootId === lost.boot
  if (conflict !== undefined && hasSameOwner(conflict, lost) && (conflict.phase !== 'runs' || isOwnerAlive)) return
  if (!replaced.some((lease) => lease.phase === 'free' && hasSameOwner(lease, lost))) reportLoss(parts, lost)
}

/** Finds the runs in an arbiter's table that were lost, or that no node has taken over, and reports them. */
export class InterruptionMonitor {
  readonly #parts: OnceParts
  readonly #table: LeaseTable
  /** For each ID that awaits a report, when this arbiter first noticed that. */
  #noticedAt = new Map<string, number>()

  constructor(parts: OnceParts, table: LeaseTable) {
    this.#parts = parts
    this.#table = table
  }

  /** Returns the leases that await a report. */
  check(): Lease[] {
    const now = this.#parts.clock.now()
    const leases = [...this.#table.lost(now), ...this.#table.all(now, 'free').filter(isTakeoverOverdue)]
    this.#noticedAt = new Map(leases.map(({ id }) => [id, this.#noticedAt.get(id) ?? now]))
    return leases
  }

  /** Changes each lease that it reports, so that the other arbiters learn of the report when they sync. */
  report(): void {
    const { node, clock, roster } = this.#parts
    const rank = roster.arbiters().indexOf(node.name)
    if (rank < 0) return
    const now = clock.now()
    const due = this.check().filter(({ id }) => now - (this.#noticedAt.get(id) ?? now) >= rank * REPORT_DELAY_MS)
    const reported = due.map((lease) =>
      lease.phase === 'runs' ? reportLoss(this.#parts, lease) : this.#reportNoTakeover(lease),
    )
    this.#table.merge(reported, now)
  }

  #reportNoTakeover({ outcome, ...lease }: Lease): Lease {
    const { node, log } = this.#parts
    log.countMissed(lease.id)
    const message = `'${lease.id}' was ${outcome} on node '${lease.node}', and no node has called runOnce to run it again`
    node.report(createFault('NOT_RUN', 'not-repeated', message))
    return { ...lease, step: lease.step + ARBITER_STEP }
  }
}

function isTakeoverOverdue({ id, phase, again, outcome, keepMs }: Lease): boolean {
  const isWaiting = phase === 'free' && again && isInterrupted(outcome) && !isWorkerId(id)
  return isWaiting && FREE_TTL_MS - keepMs >= TAKEOVER_LIMIT_MS
}
