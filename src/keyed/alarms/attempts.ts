/**
 * Delays an alarm whose handler crashes its process. A dead process reports nothing, so the store records each attempt
 * of a late alarm before the call, and the record is removed once the process has survived that call.
 */
import { fnv1a } from '../../base/fnv.ts'
import { seededRandom } from '../../base/random.ts'
import type { NodeClock } from '../../index.ts'
import type { Monitor } from '../monitor.ts'
import { type AlarmId, type AttemptRecord, type AttemptStore, idOf } from '../stores/store.ts'
import { AttemptQueue } from './attempt-queue.ts'
import type { LateAlarms } from './late-alarms.ts'

const DELAY_MS = { min: 5_000, factor: 6, max: 900_000 } as const
/** A process can take longer to die than the delay lasts, so the next owner itself waits for up to this long. */
const OWN_WAIT_MS = 30_000
/** A delayed alarm reads its record this often, because an operator may have deleted that record. */
const RECHECK_MS = 5_000
/** A call that has ended can still crash its process a moment later, for example with an unhandled rejection. */
const SURVIVAL_MS = 1_000
/** Lower counts are common among the healthy alarms that were running during a crash. */
const REPORTED_COUNT = 3

/** The record of a delayed alarm, with the monotonic times at which this node first and last read it. */
interface Delay extends AttemptRecord {
  readonly firstReadAt: number
  readonly lastReadAt: number
}

export class Attempts {
  readonly #clock: NodeClock
  readonly #monitor: Monitor
  readonly #queue: AttemptQueue
  readonly #delays = new Map<string, Delay>()
  /** The alarms whose latest attempt this node has recorded. */
  readonly #recorded = new Map<string, AlarmId>()

  constructor(store: AttemptStore, clock: NodeClock, monitor: Monitor) {
    this.#clock = clock
    this.#monitor = monitor
    this.#queue = new AttemptQueue(store, clock, monitor)
  }

  /** Whether this node has yet to remove a record, which would otherwise count as a crash. */
  get isBusy(): boolean {
    return this.#recorded.size > 0 || this.#queue.isWriting
  }

  /** Records an attempt of a late alarm, or resolves with false if that alarm must wait. Never rejects. */
  async begin(alarm: AlarmId): Promise<boolean> {
    const id = idOf(alarm)
    const delay = this.#delays.get(id)
    const isDelayed = delay !== undefined && !this.#isOver(delay)
    if (isDelayed && this.#clock.now() - delay.lastReadAt < RECHECK_MS) return false
    if (this.#recorded.has(id) || this.#queue.isPaused) return !isDelayed

    const record = await this.#queue.begin({ ...alarm, waitedFor: isDelayed ? 0 : (delay?.count ?? 0) })
    if (record !== undefined) {
      this.#delay(record)
      return false
    }
    // A failed query lets an alarm run, but it does not end a delay that this node already knows.
    if (isDelayed && this.#queue.isPaused) return false
    this.#delays.delete(id)
    this.#recorded.set(id, alarm)
    return true
  }

  async handleCallEnd(alarm: AlarmId): Promise<void> {
    if (this.#recorded.has(idOf(alarm)) && (await this.#clock.sleep(SURVIVAL_MS))) this.#end(alarm)
  }

  /** A save has removed the alarm, or has moved it into the future. */
  handleNotDue(alarm: AlarmId): void {
    if (this.#delays.delete(idOf(alarm))) this.#queue.end(alarm)
    this.#end(alarm)
  }

  /** Forgets the delays of the alarms that the scan has not listed. */
  handleScanEnd(late: LateAlarms): void {
    for (const [id, delay] of this.#delays) if (!late.has(delay)) this.#delays.delete(id)
  }

  /** Removes this node's records, including those of running calls, because a shutdown is not a crash. */
  endAll(): Promise<void> {
    for (const alarm of this.#recorded.values()) this.#end(alarm)
    return this.#queue.flush()
  }

  #end(alarm: AlarmId): void {
    if (this.#recorded.delete(idOf(alarm))) this.#queue.end(alarm)
  }

  #delay(record: AttemptRecord): void {
    const { key, name, count } = record
    const now = this.#clock.now()
    const known = this.#delays.get(idOf(record))
    const firstReadAt = known?.count === count ? known.firstReadAt : now
    this.#delays.set(idOf(record), { ...record, firstReadAt, lastReadAt: now })
    if (count < REPORTED_COUNT) return
    const what = `the alarm '${name}' is delayed, because at least ${REPORTED_COUNT} attempts in a row have not finished; check whether its handler crashes the process`
    this.#monitor.report('alarm-failed', what, new Error(`the key is ${JSON.stringify(key)}`))
  }

  /** The jitter separates the crashing alarm from those that ran beside it. Every node computes the same jitter. */
  #isOver(delay: Delay): boolean {
    const jitter = (1 + seededRandom(fnv1a(`${delay.count} ${idOf(delay)}`))()) / 2
    const delayMs = jitter * Math.min(DELAY_MS.min * DELAY_MS.factor ** (delay.count - 1), DELAY_MS.max)
    const waitedMs = this.#clock.now() - delay.firstReadAt
    return waitedMs >= delayMs || (waitedMs >= OWN_WAIT_MS && this.#clock.wallTime() >= delay.startedAt + delayMs)
  }
}
