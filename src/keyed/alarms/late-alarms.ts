/**
 * Decides which alarms are late, which means that they may already have run in another process. An alarm is late if:
 *
 * - this node has not finished a scan yet,
 * - an earlier scan has listed the alarm, or
 * - an update has found the alarm due in a row that this node had not saved.
 *
 * A lane asks when it first queues a key, so the retries after an attempt that this process has survived are not late.
 */
import { type AlarmId, idOf } from '../stores/store.ts'

/** If a scan lists this many alarms, every alarm counts as late. */
const TRACKED_MAX = 100_000

export class LateAlarms {
  #late: Set<string> | undefined
  /** The alarms of the current scan. They become late when the scan ends. */
  #listed = new Set<string>()

  has(alarm: AlarmId): boolean {
    return this.#late === undefined || this.#late.size >= TRACKED_MAX || this.#late.has(idOf(alarm))
  }

  handleListed(alarm: AlarmId): void {
    if (this.#listed.size < TRACKED_MAX) this.#listed.add(idOf(alarm))
  }

  handleScanEnd(): void {
    this.#late = this.#listed
    this.#listed = new Set()
  }

  /** After a crash, an update can reach the next owner before its poll does. */
  handleFoundDue(alarm: AlarmId): void {
    if (!this.has(alarm)) this.#late?.add(idOf(alarm))
  }

  /** The alarm is on time again when it next becomes due. */
  handleNotDue(alarm: AlarmId): void {
    this.#late?.delete(idOf(alarm))
    this.#listed.delete(idOf(alarm))
  }
}
