/** The unfinished updates of one key. Decides which updates share the next save, and which fail after a failed save. */
import type { Update } from './update.ts'

export class UpdateQueue<State> {
  #waiting: Update<State>[] = []
  /** The updates that are being saved. Nothing may answer them before the outcome of their save is known. */
  #batch: Update<State>[] = []
  /** How many updates at the head of the queue belonged to the latest failed save. */
  #suspects = 0
  /** Whether a save with a single change has failed since a save succeeded or the queue was empty. */
  #hasFailedAlone = false

  get size(): number {
    return this.#waiting.length + this.#batch.length
  }

  get oldest(): Update<State> | undefined {
    return this.#waiting[0]
  }

  add(update: Update<State>): void {
    if (this.size === 0) this.#hasFailedAlone = false
    this.#waiting.push(update)
  }

  /** Takes all waiting updates. After a failed save, it takes half of them, to find a change that the database refuses. */
  takeBatch(): readonly Update<State>[] {
    const count = this.#suspects > 0 ? Math.ceil(this.#suspects / 2) : this.#waiting.length
    this.#batch = this.#waiting.splice(0, count)
    this.#suspects = Math.max(0, this.#suspects - count)
    return this.#batch
  }

  /** Answers the updates of the batch that pass `isFinal`, and queues the others again. */
  settleBatch(isFinal: (update: Update<State>) => boolean): void {
    for (const update of this.#batch) if (isFinal(update)) update.settle()
    this.#batch = this.#batch.filter((update) => !isFinal(update))
    this.requeueBatch()
  }

  requeueBatch(): void {
    this.#waiting = this.#batch.concat(this.#waiting)
    this.#batch = []
  }

  handleSaved(): void {
    // This save has taken the version that the failed saves needed, so none of them has committed or ever will.
    for (const update of this.#batch.concat(this.#waiting)) update.doubt = undefined
    this.#hasFailedAlone = false
    this.settleBatch(() => true)
  }

  handleFailedSave(doubt: Error): void {
    const changes = this.#batch.filter(({ needsSave }) => needsSave)
    for (const update of changes) update.doubt = doubt
    this.#suspects = changes.length > 1 ? this.#batch.length : 0
    this.requeueBatch()
    if (changes.length > 1) return
    // If two single changes fail in a row, the cause is probably the database, and further halving would only load it.
    if (this.#hasFailedAlone) this.failInDoubt()
    else this.failWaiting((update) => (update === changes[0] ? doubt : undefined))
    this.#hasFailedAlone = true
  }

  failInDoubt(): void {
    this.failWaiting(({ doubt }) => doubt)
    this.#suspects = 0
  }

  /** Rejects the waiting updates for which `errorOf` returns an error. */
  failWaiting(errorOf: (update: Update<State>) => Error | undefined): void {
    this.#waiting = this.#waiting.filter((update) => {
      const error = errorOf(update)
      if (error !== undefined) update.fail(error)
      return error === undefined
    })
    this.#suspects = Math.min(this.#suspects, this.#waiting.length)
  }
}
