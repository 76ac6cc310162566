/** Remembers how long the calls of one method or task have taken, so that the CLI can tell hung from slow. */

interface EndedCall {
  readonly handler: unknown
  readonly ticket: { readonly checkedAt: number | undefined }
  isCancelled(): boolean
  isFinished(): boolean
}

export class FinishedCalls {
  slowestMs = 0
  lastAt: number = Number.NEGATIVE_INFINITY
  /** A call that fails or is cancelled may end early, so only a success shows how long the work takes. */
  successes = 0
  /** The calls that a task has refused at its concurrency limit since a handler last returned. */
  refusedSince = 0

  /** Records a handler that has returned or sent its first item. Ignores a handler that never ran or is overdue. */
  record(call: EndedCall, now: number): void {
    if (call.handler === undefined || (call.isCancelled() && !call.isFinished())) return
    this.slowestMs = Math.max(this.slowestMs, now - (call.ticket.checkedAt ?? now))
    this.lastAt = now
    this.refusedSince = 0
  }
}
