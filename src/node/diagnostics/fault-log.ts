/**
 * A bounded log of a node's latest faults (background errors and warnings), for `shoal faults`. Each reader keeps its
 * own position, so a slow reader misses faults instead of making the node use more memory.
 */
import { isShoalError } from '../../base/errors.ts'
import { messageOf } from '../../base/names.ts'
import { waitUnlessAborted } from '../../base/promises.ts'

interface LoggedFault {
  /** The node's wall clock, in ms since 1970. */
  readonly at: number
  /** The error code, or `FAULT` for an error that does not come from shoal. */
  readonly code: string
  readonly message: string
}

export interface FaultBatch {
  readonly faults: readonly LoggedFault[]
  /** The number of unread faults that were already evicted from the log. */
  readonly missed: number
  /** The total number of faults so far. Pass it as `after` to the next read. */
  readonly count: number
}

/** The faults that are kept for `shoal faults`. The oldest fault is dropped first. */
const ENTRIES_MAX = 100
/** A longer message is truncated to this many characters. */
const MESSAGE_MAX = 2_000

export class FaultLog {
  readonly #entries: LoggedFault[] = []
  readonly #waiting = new Set<() => void>()
  #count = 0

  add(error: Error, at: number): void {
    const message = messageOf(error, 'no message').slice(0, MESSAGE_MAX)
    this.#entries.push({ at, code: isShoalError(error) ? error.code : 'FAULT', message })
    if (this.#entries.length > ENTRIES_MAX) this.#entries.shift()
    this.#count++
    for (const wake of [...this.#waiting]) wake()
  }

  /**
   * Returns the faults that follow the first `after` faults. If there are none, waits for a fault or for one of the
   * signals. Without `after`, immediately returns an empty batch with the current count.
   */
  async read(after: number | undefined, signals: readonly AbortSignal[]): Promise<FaultBatch> {
    if (after === this.#count && !signals.some(({ aborted }) => aborted)) await this.#next(signals)
    const wanted = Math.max(0, this.#count - (after ?? this.#count))
    const faults = wanted === 0 ? [] : this.#entries.slice(-wanted)
    return { faults, missed: wanted - faults.length, count: this.#count }
  }

  #next(signals: readonly AbortSignal[]): Promise<void> {
    return waitUnlessAborted(signals, (wake) => {
      this.#waiting.add(wake)
      return () => this.#waiting.delete(wake)
    })
  }
}
