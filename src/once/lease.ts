/**
 * The lease: the record that the nodes of `shoal/once` exchange to decide who runs an ID. Its field names and phase
 * names are the wire format, which nodes of other versions also use.
 */

/** Identifies one attempt to run an ID. All leases of that attempt have the same owner. */
export interface LeaseOwner {
  readonly id: string
  /** The name of the node that makes the attempt. */
  readonly node: string
  /** The boot ID of that node, which distinguishes it from a restarted process with the same name. */
  readonly boot: string
  /** The sequence number of the attempt on that node. */
  readonly run: number
  /** Whether another node may run the ID again if this run is aborted or lost. */
  readonly again: boolean
}

/**
 * How a run ended.
 * - `succeeded`: the work resolved.
 * - `failed`: the work threw although its signal was not aborted.
 * - `aborted`: the work threw after its signal was aborted.
 * - `lost`: the owner exited or was declared dead before it released the lease.
 */
export type Outcome = 'succeeded' | 'failed' | 'aborted' | 'lost'

export interface Lease extends LeaseOwner {
  /**
   * - `asks`: the owner has claimed the ID, and has not started the work.
   * - `runs`: the owner is running the work.
   * - `ended`: the work is over, and the ID is remembered so that it does not run again.
   * - `free`: the owner has given up the ID. This tombstone blocks nobody, and only overrides delayed messages.
   */
  readonly phase: 'asks' | 'runs' | 'ended' | 'free'
  /** A version number that grows with each lease that a node sends. Of two leases of one owner, the higher one wins. */
  readonly step: number
  /** The time to live: an arbiter drops the lease after this many ms, unless the owner renews it. */
  readonly keepMs: number
  /** When the owner sent the lease, in ms since 1970. It is shown to operators, and no decision depends on it. */
  readonly at?: number
  /** Set in the phases `ended` and `free` if the outcome is known. */
  readonly outcome?: Outcome
  /** Set in the phase `free` if the owner held the lease but did not start the work. Only the job log reads it. */
  readonly skipped?: true
  /** Set only in an arbiter's reply to a standby that should poll less often. */
  readonly reserve?: true
}

/** The service that every node using `shoal/once` provides. */
export const ONCE_SERVICE = 'shoal.once'
export const ID_LENGTH_MAX = 256
/** The ID of a `keepOne` worker is this prefix followed by the worker's name. */
export const WORKER_ID_PREFIX = 'keepOne '
/** The ID of the lock of a node-cron task with `noOverlap` is this prefix followed by the task's name. */
export const LOCK_ID_PREFIX: string = `${WORKER_ID_PREFIX}noOverlap `
export const TTL_MS_MAX: number = 366 * 86_400_000
/** The phases in the order in which a run passes through them. */
export const PHASES: readonly Lease['phase'][] = ['asks', 'runs', 'ended', 'free']
export const OUTCOMES: readonly Outcome[] = ['succeeded', 'failed', 'aborted', 'lost']

export function isWorkerId(id: string): boolean {
  return id.startsWith(WORKER_ID_PREFIX)
}

/** Whether a run with this outcome has left its work unfinished. */
export function isInterrupted(outcome: Outcome | undefined): outcome is 'aborted' | 'lost' {
  return outcome === 'aborted' || outcome === 'lost'
}

export function hasSameOwner(a: LeaseOwner, b: LeaseOwner): boolean {
  return a.node === b.node && a.boot === b.boot && a.run === b.run
}

/** Validates a value that another node has sent. */
export function isLease(value: unknown): value is Lease {
  if (typeof value !== 'object' || value === null) return false
  const { id, node, boot, run, phase, step, again, keepMs, at, outcome } = value as Partial<
    Record<keyof Lease, unknown>
  >
  return (
    typeof id === 'string' &&
    id.length <= ID_LENGTH_MAX + WORKER_ID_PREFIX.length &&
    [node, boot].every((text) => typeof text === 'string' && text.length <= ID_LENGTH_MAX) &&
    typeof run === 'number' &&
    typeof step === 'number' &&
    PHASES.includes(phase as Lease['phase']) &&
    typeof again === 'boolean' &&
    typeof keepMs === 'number' &&
    keepMs >= 0 &&
    keepMs <= TTL_MS_MAX &&
    (at === undefined || Number.isFinite(at)) &&
    (outcome === undefined || OUTCOMES.includes(outcome as Outcome))
  )
}
