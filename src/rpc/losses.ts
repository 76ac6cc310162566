/** Counts and reports the loss of work that no caller waits for: resolved one-way calls, and handlers of events. */
import { addCount } from '../base/counters.js'
import { RpcError, type ShoalError } from '../base/errors.js'
import { createFault, FaultLimiter } from '../base/faults.js'
import { callError } from './api/call-failure.js'
import { type CallRequest, nameOf } from './api/call-request.js'
import type { IncomingCall } from './serving/incoming-call.js'

const NAMES_MAX = 10

export interface Losses {
  readonly counts: Readonly<Record<string, number>>
  /** Records a one-way call that failed after it resolved. The calls of one lost connection share a fault. */
  recordLost(call: CallRequest, error: RpcError): void
  /** Takes the calls that were open when the node began to close. A caller that waits gets an error, or redelivers. */
  recordCutOff(open: readonly IncomingCall[]): void
}

export function createLosses(now: () => number, onFault: (fault: ShoalError) => void = () => {}): Losses {
  const counts = { 'one-way-refused': 0, 'one-way-unconfirmed': 0, 'cut-off-one-way': 0, 'cut-off-event': 0 }
  const limiter = new FaultLimiter(now)
  let batchSize = 0
  function recordLost(call: CallRequest, error: RpcError): void {
    counts[error.executed === 'no' ? 'one-way-refused' : 'one-way-unconfirmed']++
    if (batchSize++ > 0) return
    void Promise.resolve().then(() => {
      const count = limiter.add('lost', batchSize)
      batchSize = 0
      const message = `one-way calls were lost or not confirmed (${count} since the previous report), such as ${nameOf(call)}: ${error.message}`
      if (count === undefined) return
      onFault(callError(call, new RpcError(error.code, message, { ...error, cause: { count } })))
    })
  }
  function recordCutOff(open: readonly IncomingCall[]): void {
    const names = new Map<string, number>()
    for (const call of open) {
      const hasFinished = call.handler !== undefined && !call.isCancelled()
      if (hasFinished || !call.cast || call.source.isAwaited) continue
      counts[call.eventHandler ? 'cut-off-event' : 'cut-off-one-way']++
      addCount(names, call.eventHandler ? `event ${call.method}` : nameOf(call), 1)
    }
    const { 'cut-off-event': events, 'cut-off-one-way': oneWayCalls } = counts
    const listed = [...names].slice(0, NAMES_MAX).map(([name, count]) => `${name} (${count})`)
    const message = `this node closed and cut off unfinished handlers (${events + oneWayCalls} in total), including ${listed.join(', ')}; they are not retried, so call shutdown() with a longer drain`
    if (names.size > 0) onFault(createFault('SERVICE_FAILED', 'handlers-cut-off', message, { events, oneWayCalls }))
  }
  return { counts, recordLost, recordCutOff }
}
