/** One pass over all due rows of a store, which can take several polls. It counts the due alarms and their age. */
import type { NodeClock } from '../../index.ts'
import { type AlarmId, type DueRow, idOf } from '../stores/store.ts'

export const OVERDUE_MS = 60_000
/** The age of further alarms with the time 0 is not measured. */
const TRACKED_MAX = 100_000
/**
 * The names without a handler share one backlog, because a store can hold any number of such names. `doctor` recognizes
 * this label (`cli/doctor/alarms.ts`), also from other releases, so it must not change.
 */
const NO_HANDLER = '(no handler)'

export interface DueAlarm extends AlarmId {
  readonly time: number
}

/** The due alarms of one name, in the whole store. */
export interface Backlog {
  count: number
  /** The monotonic time at which the oldest alarm became due. */
  since: number
  /** An alarm that polls have listed for a minute. */
  overdue?: DueAlarm
}

interface Sighting {
  readonly time: number
  readonly seenAt: number
}

export class Scan {
  readonly startedAt: number
  readonly backlogs: Map<string, Backlog> = new Map()
  /** The last row that this scan has read. */
  cursor: DueRow | undefined
  readonly #clock: NodeClock
  readonly #startWallTime: number
  /** The polls that have ended at a row which was due when the scan began, less the polls that have ended at a newer row. */
  #sparePolls = 0
  readonly #unhandled: Backlog = { count: 0, since: Number.POSITIVE_INFINITY }
  /** When a poll first listed each alarm. A stored row can have an alarm with the time 0, which has no other age. */
  readonly #firstSeen = new Map<string, Sighting>()
  readonly #seenBefore: ReadonlyMap<string, Sighting> | undefined

  constructor(clock: NodeClock, handledNames: Iterable<string>, previous: Scan | undefined) {
    this.#clock = clock
    this.startedAt = clock.now()
    this.#startWallTime = clock.wallTime()
    if (previous !== undefined) this.#seenBefore = previous.#firstSeen
    for (const name of handledNames) this.backlogs.set(name, { ...this.#unhandled })
    this.backlogs.set(NO_HANDLER, this.#unhandled)
  }

  /** Rows can become due as fast as polls read them. A scan that followed them would never return to the oldest rows. */
  get mayContinue(): boolean {
    return this.#sparePolls >= 0
  }

  /** Counts a poll that has not reached the last due row. */
  handleFullPoll(): void {
    this.#sparePolls += (this.cursor?.dueAt ?? 0) > this.#startWallTime ? -1 : 1
  }

  add(alarm: DueAlarm): void {
    const { name, time } = alarm
    const now = this.#clock.now()
    const id = idOf(alarm)
    const before = this.#seenBefore?.get(id)
    // Only a later time is progress. An update that sets a due alarm again makes its time a little earlier.
    const seenAt = before !== undefined && time <= before.time ? before.seenAt : now
    if (this.#firstSeen.size < TRACKED_MAX) this.#firstSeen.set(id, { time, seenAt })
    const backlog = this.backlogs.get(name) ?? this.#unhandled
    backlog.count++
    backlog.since = Math.min(backlog.since, time === 0 ? seenAt : now - (this.#clock.wallTime() - time))
    if (now - seenAt >= OVERDUE_MS) backlog.overdue ??= alarm
  }
}
