/**
 * The run coordinator for node-cron 4.6 and newer, which runs each `distributed` task in one process of the cluster.
 */
import { callable, checkOptions, checkValue, flag, type Rules, waitLimit } from '../base/options.ts'
import { ignoreRejection } from '../base/promises.ts'
import type { ShoalNode } from '../index.ts'
import { type CronTask, hasNoOverlap, observeRun } from './cron-task.ts'
import { taskNameOf } from './job-log.ts'
import { LOCK_ID_PREFIX, type Outcome } from './lease.ts'
import { participantOf } from './participant.ts'
import type { Run } from './run.ts'
import { idRule, type OnceOptions, QUORUM_RULES, REMEMBER_MS, rememberRule } from './run-once.ts'
import { SkippedTimes } from './skipped-times.ts'

/** Options of {@link cronCoordinator}. */
export interface CronOptions extends Omit<OnceOptions, 'retry'> {
  /**
   * Pass `cron.getTasks`. The coordinator then records the outcome of each run, applies a task's `noOverlap` to the
   * whole cluster, and notices runs for which node-cron never calls `onComplete`.
   *
   * A run is aborted if its task is stopped during `maxRandomDelay`, and lost if the child process of a background task
   * is stopped. Without this option, such a run counts as running for 24 hours, and blocks its task under `noOverlap`.
   */
  readonly tasks?: () => ReadonlyMap<string, CronTask>
  /**
   * Whether a scheduled time is skipped while an earlier run of the task is in progress on any node. Applies to all
   * tasks of this coordinator. The default is each task's own `noOverlap` with the option `tasks`, and false without it.
   */
  readonly noOverlap?: boolean
}

/** The object that node-cron's `setRunCoordinator` expects. node-cron calls its methods. */
export interface RunCoordinator {
  /** Resolves with true if this process should execute the run. `ttlMs` is the `distributedLease` of the task. */
  shouldRun(key: string, ttlMs: number): Promise<boolean>
  /** Records that the run has finished. */
  onComplete(key: string): Promise<void>
}

/** The lease on a scheduled time, and the lock of a task with `noOverlap`. */
interface Leases {
  readonly run: Run
  readonly lock?: Run
}

/**
 * A background task of node-cron waits 5 s for `shouldRun` and then skips the run, so the decision must come sooner.
 */
const DECISION_TIMEOUT_MS = 4_000
/** Without the option `tasks`, a run that has not completed after this time is considered lost. */
const UNOBSERVED_MS_MAX = 86_400_000
const OPTIONS: Rules<CronOptions> = { remember: rememberRule, tasks: callable, noOverlap: flag, ...QUORUM_RULES }

/**
 * Makes each scheduled run of a node-cron task with `distributed: true` execute in only one process of the cluster.
 * Requires node-cron 4.6 or newer. Without a `quorum`, each side of a network partition runs the task.
 *
 * Runs are deduplicated by task name and scheduled time, so the clocks of the processes must differ by less than
 * `remember`. A task counts as running until it ends, and `node.leave` waits for it as it does for a call.
 *
 * @example
 * ```ts
 * cron.setRunCoordinator(cronCoordinator(node, { tasks: cron.getTasks })) // before you schedule any task
 * cron.schedule('0 3 * * *', backup, { name: 'backup', distributed: true })
 * ```
 */
export function cronCoordinator(node: ShoalNode, options: CronOptions = {}): RunCoordinator {
  const { remember = REMEMBER_MS, tasks: getTasks, noOverlap } = checkOptions('cronCoordinator', options, OPTIONS)
  const { quorum } = options
  const participant = participantOf(node)
  const { clock } = participant
  participant.activate().catch(() => {}) // the first `shouldRun` tries again, and rejects with the error
  /** For each running task, by key, the function that ends its run. */
  const running = new Map<string, (outcome?: Outcome) => Promise<unknown>>()
  /** For each task whose lock this coordinator holds, the key of the run. */
  const locked = new Map<string, string>()
  const skipped = new SkippedTimes(node, participant.log)

  function countScheduledTime(name: string, key: string): void {
    skipped.handleDue(name, key)
    const ownRun = locked.get(name)
    if (ownRun !== undefined && ownRun !== key) skipped.handleLocked(name, key, node.name, ownRun)
  }

  /**
   * Acquires the lease on the scheduled time, and then the lock of `lockedTask`, if given. In this order, only the node
   * that is responsible for the scheduled time can skip it. Resolves with undefined if the task must not run here.
   */
  async function acquire(key: string, lockedTask: string | undefined): Promise<Leases | undefined> {
    let isLate = false
    void clock.sleep(DECISION_TIMEOUT_MS).then(() => (isLate = true))
    const request = { retry: false, quorum, isAbandoned: () => isLate }
    const result = await participant.acquire(key, { ...request, rememberMs: remember })
    if (result.name !== 'acquired') return undefined
    const { run } = result
    if (lockedTask === undefined) return { run }
    const lock = await participant.acquire(LOCK_ID_PREFIX + lockedTask, { ...request, rememberMs: 0, isLock: true })
    if (lock.name === 'acquired') return { run, lock: lock.run }
    if (lock.name === 'taken' && !locked.has(lockedTask)) {
      const { node: owner, boot, run: number } = lock.lease
      skipped.handleLocked(lockedTask, key, owner, `${owner} ${boot} ${number}`)
    }
    // A denial has been reported. A node that began to leave must report the run itself.
    await (lock.name === 'cancelled' ? run.end('aborted') : run.skip())
    return undefined
  }

  /** Holds the leases until the task is over. */
  function hold(key: string, ttlMs: number, tasks: readonly CronTask[], { run, lock }: Leases): void {
    const name = taskNameOf(key) ?? key
    const over = new AbortController()
    if (lock !== undefined) locked.set(name, key)
    let released: Promise<unknown> | undefined
    const end = (outcome?: Outcome): Promise<unknown> => {
      over.abort()
      if (locked.get(name) === key) locked.delete(name)
      released ??= Promise.all([run.end(outcome), lock?.end()]).then(() => {
        if (running.get(key) === end) running.delete(key)
      })
      return released
    }
    running.set(key, end)
    const sleep = (ms: number): Promise<boolean> => clock.sleep(ms, over.signal)
    const onOverlap = (later: string): void => countScheduledTime(name, later)
    if (tasks.length > 0) observeRun(tasks, key, { ttlMs, signal: over.signal, sleep, onEnd: end, onOverlap })
    else void sleep(Math.max(ttlMs, UNOBSERVED_MS_MAX)).then((hasElapsed) => (hasElapsed ? end('lost') : undefined))
  }

  return {
    async shouldRun(key, ttlMs) {
      checkValue('key', key, idRule)
      checkValue('ttlMs', ttlMs, waitLimit)
      const name = taskNameOf(key)
      const allTasks = name === undefined ? undefined : ignoreRejection(getTasks?.())
      const tasks = [...(allTasks?.values() ?? [])].filter((task) => task.name === name)
      const needsLock = name !== undefined && (noOverlap ?? tasks.some(hasNoOverlap))
      if (needsLock) countScheduledTime(name, key)
      const leases = await acquire(key, needsLock ? name : undefined)
      if (leases !== undefined) hold(key, ttlMs, tasks, leases)
      return leases !== undefined
    },
    async onComplete(key) {
      await running.get(key)?.()
    },
  }
}
