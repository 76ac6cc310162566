/**
 * Tracks the last run, the last success and the last failure of each job, on any node, and counts this node's outcomes
 * and missed runs. The metrics and `shoal runs` show them.
 */
import type { Metric, NodeClock } from '../index.ts'
import {
  hasSameOwner,
  isWorkerId,
  type Lease,
  LOCK_ID_PREFIX,
  OUTCOMES,
  type Outcome,
  WORKER_ID_PREFIX,
} from './lease.ts'

/** An element of the result of the method `jobs`. */
export interface JobStatus {
  readonly job: string
  /** Null before the first run. */
  readonly last: LastRun | null
  /** The number of runs that this node has reported with the fault `NOT_RUN`. */
  readonly missed: number
  /** In ms since 1970, or null if this node knows of no successful run. */
  readonly lastSuccessAt: number | null
  /** In ms since 1970, or null if this node knows of no run whose work threw. */
  readonly lastFailureAt: number | null
  /** Each run is counted on one node: a lost run on the node that reports it, and any other run on its own node. */
  readonly outcomes: Readonly<Record<Outcome, number>>
}

export interface LastRun {
  readonly id: string
  readonly node: string
  /** When the run ended or was last renewed, in ms since 1970. */
  readonly at: number
  readonly isOver: boolean
  /** Null while the run is in progress, and if its outcome is unknown. */
  readonly outcome: Outcome | null
}

export const JOBS_MAX = 100
/** A timestamp that is further in the future than this comes from a wrong clock. */
const CLOCK_SKEW_MS_MAX = 5_000
/** A worker that has run for this long is considered healthy. A worker has no other way to succeed until it stops. */
export const WORKER_HEALTHY_MS = 300_000
/** A job counts as gone after this time without a run, or after twice its longest pause if that is longer. */
const GONE_MS_MIN = 3_600_000
const OTHER = '_OTHER'
/** The timestamp at the end of a node-cron key. The task name before it may itself contain colons. */
const SCHEDULED_TIME = /:\d{4}-\d\d-\d\dT[\d:.]+Z$/

interface Entry {
  readonly lease: Lease
  /** The time of the lease in ms since 1970, corrected if it was in the future. */
  at: number
  /** When this node recorded the lease, by its monotonic clock. */
  readonly recordedAt: number
  /** When this node first recorded a lease of the same run, by its monotonic clock. */
  readonly firstRecordedAt: number
}

/** The leases that the log keeps of each job. Each slot holds the newest lease of its kind. */
type Slot = 'running' | 'ended' | 'success' | 'failure'

interface Job {
  readonly newest: Map<Slot, Entry>
  readonly outcomes: Record<Outcome, number>
  missed: number
  /** The time of the job's latest activity, in ms since 1970. */
  activeAt: number
  longestPauseMs: number
  /** The release of the last run that never started, which overrides delayed messages of that run. */
  skipped?: Lease
}

export class JobLog {
  readonly #jobs = new Map<string, Job>()
  readonly #clock: NodeClock

  constructor(clock: NodeClock) {
    this.#clock = clock
  }

  /** Records a lease that its owner has just sent. Leases may arrive in any order, and more than once. */
  record(lease: Lease): void {
    const { id, phase, outcome } = lease
    if (lease.at === undefined || phase === 'asks' || id.startsWith(LOCK_ID_PREFIX)) return
    if (phase === 'free' && outcome === undefined) this.#recordRelease(lease)
    else if (phase === 'runs') this.#recordRunning(lease)
    else this.#recordEnd(lease)
  }

  /**
   * Records a lease from an arbiter's table. Such a copy can be hours old, so if its timestamp is in the future, its
   * real time is unknown and it must not replace what the log knows.
   */
  recordCopy(lease: Lease): void {
    const isKnown = (this.#jobs.get(this.#nameOf(jobOf(lease.id)))?.newest.size ?? 0) > 0
    if (!isKnown || !this.#isInFuture(lease.at ?? 0)) this.record(lease)
  }

  countMissed(id: string): void {
    this.#job(id).missed++
  }

  countOutcome(id: string, outcome: Outcome): void {
    this.#job(id).outcomes[outcome]++
  }

  all(): JobStatus[] {
    return Array.from(this.#jobs, ([name, job]) => ({
      job: name,
      last: this.#lastRun(job),
      missed: job.missed,
      lastSuccessAt: this.#entry(job, 'success')?.at ?? null,
      lastFailureAt: this.#entry(job, 'failure')?.at ?? null,
      outcomes: { ...job.outcomes },
    }))
  }

  metrics(): Metric[] {
    const seconds = (select: (status: JobStatus) => number | null) => () =>
      this.all().flatMap((status) => {
        const at = select(status)
        return at === null ? [] : [{ value: at / 1_000, attributes: { 'shoal.job': status.job } }]
      })
    return [
      {
        name: 'shoal.once.last_run',
        kind: 'gauge',
        unit: 's',
        about: 'Unix time of the most recent run of a job on any node, whether it succeeded or failed.',
        read: seconds(({ last }) => last?.at ?? null),
      },
      {
        name: 'shoal.once.last_success',
        kind: 'gauge',
        unit: 's',
        about: 'Unix time of the most recent successful run of a job on any node.',
        read: seconds(({ lastSuccessAt }) => lastSuccessAt),
      },
      {
        name: 'shoal.once.last_failure',
        kind: 'gauge',
        unit: 's',
        about: 'Unix time of the most recent failed run of a job on any node.',
        read: seconds(({ lastFailureAt }) => lastFailureAt),
      },
      {
        name: 'shoal.once.runs',
        kind: 'counter',
        about: 'Runs of a job by outcome. Each run is counted on one node.',
        read: () =>
          this.all().flatMap(({ job, outcomes }) =>
            OUTCOMES.map((outcome) => ({
              value: outcomes[outcome],
              attributes: { 'shoal.job': job, 'shoal.outcome': outcome },
            })),
          ),
      },
      {
        name: 'shoal.once.missed',
        kind: 'counter',
        about: 'Runs of a job that were lost with their process, or that this node was not allowed to start.',
        read: () => this.all().map(({ job, missed }) => ({ value: missed, attributes: { 'shoal.job': job } })),
      },
    ]
  }

  #recordRunning(lease: Lease): void {
    const job = this.#job(lease.id, lease.at)
    const releases = [job.skipped, job.newest.get('ended')?.lease]
    if (releases.some((release) => isSameRun(release, lease))) return
    const { recordedAt, firstRecordedAt } = this.#store(job, 'running', lease)
    const isHealthyWorker = isWorkerId(lease.id) && recordedAt - firstRecordedAt >= WORKER_HEALTHY_MS
    if (isHealthyWorker && job.newest.get('running')?.lease === lease) this.#store(job, 'success', lease)
  }

  #recordEnd(lease: Lease): void {
    const job = this.#job(lease.id, lease.at)
    if (isSameRun(job.newest.get('running')?.lease, lease)) job.newest.delete('running')
    this.#store(job, 'ended', lease)
    if (lease.outcome === 'succeeded') this.#store(job, 'success', lease)
    if (lease.outcome === 'failed') this.#store(job, 'failure', lease)
  }

  /** A `free` lease without an outcome withdraws a claim, skips a run, or ends a run whose outcome is unknown. */
  #recordRelease(lease: Lease): void {
    const job = this.#jobs.get(this.#nameOf(jobOf(lease.id)))
    if (job === undefined) return
    if (lease.skipped) job.skipped = lease
    if (!isSameRun(job.newest.get('running')?.lease, lease)) return
    if (lease.skipped) job.newest.delete('running')
    else this.#recordEnd(lease)
  }

  /** Stores the lease unless the slot holds a newer one, and returns the entry that the slot then holds. */
  #store(job: Job, slot: Slot, lease: Lease): Entry {
    const { at: sentAt = 0 } = lease
    const at = this.#isInFuture(sentAt) ? this.#clock.wallTime() : sentAt
    const current = this.#entry(job, slot)
    const isUpdate = current !== undefined && isSameRun(current.lease, lease)
    if (current !== undefined && (isUpdate ? lease.step <= current.lease.step : at < current.at)) return current
    const recordedAt = this.#clock.now()
    const entry = { lease, at, recordedAt, firstRecordedAt: isUpdate ? current.firstRecordedAt : recordedAt }
    job.newest.set(slot, entry)
    return entry
  }

  /** If this node's own clock was ahead and has been set back, the monotonic clock gives the entry's real time. */
  #entry(job: Job, slot: Slot): Entry | undefined {
    const entry = job.newest.get(slot)
    if (entry !== undefined && this.#isInFuture(entry.at))
      entry.at = Math.round(this.#clock.wallTime() - (this.#clock.now() - entry.recordedAt))
    return entry
  }

  #lastRun(job: Job): LastRun | null {
    const [running, ended] = [this.#entry(job, 'running'), this.#entry(job, 'ended')]
    const last = running !== undefined && (ended === undefined || running.at >= ended.at) ? running : ended
    if (last === undefined) return null
    const { id, node, outcome = null } = last.lease
    return { id, node, at: last.at, isOver: last === ended, outcome }
  }

  #isInFuture(at: number): boolean {
    return at > this.#clock.wallTime() + CLOCK_SKEW_MS_MAX
  }

  #nameOf(name: string): string {
    return this.#jobs.has(name) || this.#jobs.size - Number(this.#jobs.has(OTHER)) < JOBS_MAX ? name : OTHER
  }

  /** Makes room for a new name by forgetting the job that has been gone longest, if there is such a job. */
  #forgetGoneJob(now: number): void {
    let gone = { name: OTHER, since: now }
    for (const [name, { activeAt, longestPauseMs }] of this.#jobs) {
      const since = activeAt + Math.max(GONE_MS_MIN, 2 * longestPauseMs)
      if (name !== OTHER && since < gone.since) gone = { name, since }
    }
    if (gone.name !== OTHER) this.#jobs.delete(gone.name)
  }

  #job(id: string, at = Number.POSITIVE_INFINITY): Job {
    const now = this.#clock.wallTime()
    const ownName = jobOf(id)
    if (this.#nameOf(ownName) !== ownName) this.#forgetGoneJob(now)
    const name = this.#nameOf(ownName)
    const activeAt = Math.min(at, now)
    const job = this.#jobs.getOrInsertComputed(name, () => ({
      newest: new Map(),
      outcomes: noOutcomes(),
      missed: 0,
      activeAt,
      longestPauseMs: 0,
    }))
    job.longestPauseMs = Math.max(job.longestPauseMs, activeAt - job.activeAt)
    job.activeAt = Math.max(job.activeAt, activeAt)
    return job
  }
}

export function noOutcomes(): Record<Outcome, number> {
  return { succeeded: 0, failed: 0, aborted: 0, lost: 0 }
}

/** Returns the name of the node-cron task that a key belongs to, or undefined if node-cron has not made the key. */
export function taskNameOf(key: string): string | undefined {
  return SCHEDULED_TIME.test(key) ? key.replace(SCHEDULED_TIME, '') : undefined
}

/**
 * Returns the job that an ID belongs to: `report:monday` and `report:tuesday` are runs of the job `report`. IDs without
 * a colon share one name, because a name for each of them would soon fill the log.
 */
export function jobOf(id: string): string {
  if (id.startsWith(LOCK_ID_PREFIX)) return id.slice(LOCK_ID_PREFIX.length)
  if (isWorkerId(id)) return id.slice(WORKER_ID_PREFIX.length)
  return taskNameOf(id) ?? /^([^:]+):/.exec(id)?.[1] ?? OTHER
}

function isSameRun(a: Lease | undefined, b: Lease): boolean {
  return a !== undefined && hasSameOwner(a, b)
}
