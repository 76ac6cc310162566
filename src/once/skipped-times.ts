/**
 * Reports a run that keeps the lock of a `noOverlap` task for so long that scheduled times are skipped. The run's own
 * node knows of every skipped time. Because its event loop may be blocked, the nodes that find the lock taken count too.
 */
import { BoundedMap } from '../base/bounded-map.ts'
import { createFault } from '../base/faults.ts'
import type { ShoalNode } from '../index.ts'
import type { JobLog } from './job-log.ts'

/** The first report comes after this many skipped times in a row, and another whenever their number has doubled. */
const SKIPS_BEFORE_REPORT = 3
/** Limits the memory of a program that keeps creating tasks with new names. */
const TASKS_MAX = 1_000

interface Streak {
  /** Identifies the run that holds the lock. */
  readonly run: string
  /** The scheduled times that have been due since this node first found the lock held by that run. */
  times: number
  lastKey: string
  reportAt: number
}

export class SkippedTimes {
  readonly #node: ShoalNode
  readonly #log: JobLog
  /** By the name of the task. */
  readonly #streaks = new BoundedMap<string, Streak>(TASKS_MAX)

  constructor(node: ShoalNode, log: JobLog) {
    this.#node = node
    this.#log = log
  }

  /**
   * Counts a scheduled time, on whichever node it is decided. If the same run still holds the lock at a later time,
   * this time was skipped too.
   */
  handleDue(task: string, key: string): void {
    const streak = this.#streaks.get(task)
    if (streak === undefined || streak.lastKey === key) return
    streak.lastKey = key
    streak.times++
  }

  /** Must be called after `handleDue`, if `run` on the node `owner` holds the task's lock at this scheduled time. */
  handleLocked(task: string, key: string, owner: string, run: string): void {
    let streak = this.#streaks.get(task)
    if (streak?.run !== run) streak = { run, times: 1, lastKey: key, reportAt: SKIPS_BEFORE_REPORT }
    this.#streaks.set(task, streak)
    if (streak.times < streak.reportAt) return
    streak.reportAt = 2 * streak.times
    this.#log.countMissed(key)
    const message = `'${task}' has skipped ${streak.times} scheduled times in a row, because it has noOverlap and an earlier run on node '${owner}' has not ended; if that run hangs, restart that node and give the task a timeout`
    this.#node.report(createFault('NOT_RUN', 'overlap', message))
  }
}
