/**
 * Observes the tasks of node-cron. node-cron passes its coordinator neither the outcome of a run nor the options of the
 * task, and it never calls `onComplete` for some runs. All of this can be learned from the task object.
 */
import { ignoreRejection, runGuarded } from '../base/promises.ts'
import { taskNameOf } from './job-log.ts'
import type { Outcome } from './lease.ts'

/** The part of node-cron's `ScheduledTask` that `cronCoordinator` uses. */
export interface CronTask {
  readonly name?: string | undefined
  on(event: CronEvent, listener: (context: CronContext) => void): void
  off(event: CronEvent, listener: (context: CronContext) => void): void
}

type CronEvent = 'execution:started' | 'execution:finished' | 'execution:failed' | 'execution:overlap' | 'task:stopped'

/** What node-cron passes to the listeners of a task. */
export interface CronContext {
  readonly date: Date
  readonly execution?: { readonly id: string; readonly reason: string; readonly startedAt?: Date }
}

interface Settings {
  readonly noOverlap?: boolean
  readonly maxRandomDelay?: number
}

/** Fields that node-cron 4.6 has but does not declare. Each may be missing in another version. */
interface Internals {
  /** The settings of an inline task. */
  readonly runner?: Settings
  /** The settings of a background task, which runs in a child process. */
  readonly options?: Settings
  readonly forkProcess?: {
    on(event: 'close', listener: () => void): unknown
    off(event: 'close', listener: () => void): unknown
  }
}

/** node-cron starts a run as soon as it has the coordinator's decision, unless it has stopped waiting for it. */
const START_TIMEOUT_MS = 10_000

export function hasNoOverlap(task: CronTask): boolean {
  const { runner, options } = task as Internals
  return (runner ?? options)?.noOverlap === true
}

interface RunObserver {
  /** The `distributedLease` of the task. */
  readonly ttlMs: number
  /** Aborted when the run is over, which removes all listeners. */
  readonly signal: AbortSignal
  /** Resolves with false if the run is over or the node closes first. */
  readonly sleep: (ms: number) => Promise<boolean>
  readonly onEnd: (outcome: Outcome) => void
  /** Called for each later time that is due during the run. With `noOverlap`, node-cron skips it without asking. */
  readonly onOverlap: (key: string) => void
}

/**
 * Calls `onEnd` when the run with this key is over, or when it is clear that the run will never start. Several tasks
 * can have the run's name, for example a stopped task and its replacement. The run belongs to the task that starts it.
 */
export function observeRun(tasks: readonly CronTask[], key: string, observer: RunObserver): void {
  const { ttlMs, signal, sleep, onEnd, onOverlap } = observer
  let started: { readonly task: CronTask; readonly execution: NonNullable<CronContext['execution']> } | undefined
  void sleep(START_TIMEOUT_MS).then((hasElapsed) => hasElapsed && started === undefined && onEnd('aborted'))
  const keyAt = (date: Date): string => `${taskNameOf(key)}:${date.toISOString()}`
  const cleanups: (() => unknown)[] = []
  signal.addEventListener('abort', () => {
    // A listener that cannot be removed is harmless, but an error in an `abort` listener would exit the process.
    for (const cleanup of cleanups) runGuarded(cleanup, () => {})
  })

  for (const task of tasks) {
    const { runner, options, forkProcess } = task as Internals
    const listen = (event: CronEvent, listener: (context: CronContext) => void): void => {
      ignoreRejection(task.on(event, listener))
      cleanups.push(() => task.off(event, listener))
    }
    const endWith = (outcome: Outcome) => (context: CronContext) => {
      if (started !== undefined && context.execution?.id === started.execution.id) onEnd(outcome)
    }
    listen('execution:started', ({ date, execution }) => {
      if (execution?.reason === 'scheduled' && key === keyAt(date)) started ??= { task, execution }
    })
    listen('execution:finished', endWith('succeeded'))
    listen('execution:failed', endWith('failed'))
    listen('execution:overlap', ({ date }) => onOverlap(keyAt(date)))

    // Stopping a task cancels a run that is still waiting for its random delay.
    listen('task:stopped', () => {
      if (started?.task !== task || started.execution.startedAt !== undefined) return
      if (!(runner ?? options)?.maxRandomDelay) return
      if (runner !== undefined) return onEnd('aborted')
      // A child process does not report the end of the delay, so its run may be in progress.
      void sleep(ttlMs).then((hasElapsed) => hasElapsed && onEnd('lost'))
    })

    // node-cron emits no event if a child process exits with code 0 or is terminated by SIGTERM.
    const onClose = (): void => {
      if (started?.task === task) onEnd('lost')
    }
    forkProcess?.on('close', onClose)
    cleanups.push(() => forkProcess?.off('close', onClose))
  }
}
