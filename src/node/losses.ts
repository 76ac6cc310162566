/** Counts and reports the loss of work that no caller waits for: resolved one-way calls, and handlers of events. */
import type { Clock, Timer } from '../base/clock.ts'
import { addCount } from '../base/counters.ts'
import { RpcError, type ShoalError } from '../base/errors.ts'
import { createFault, FAULT_INTERVAL_MS } from '../base/faults.ts'
import { type CallRequest, callError, type IncomingCall, type Losses, nameOf } from '../rpc/index.ts'

const NAMES_MAX = 10

export function createLosses(clock: Clock, onFault: (fault: ShoalError) => void): Losses {
  const counts = { 'one-way-refused': 0, 'one-way-unconfirmed': 0, 'cut-off-one-way': 0, 'cut-off-event': 0 }
  let unreported: { readonly call: CallRequest; readonly error: RpcError; readonly count: number } | undefined
  /** Runs for a minute after a fault, and then reports the calls that were lost in the meantime. */
  let timer: Timer | undefined
  let isClosed = false

  function recordLost(call: CallRequest, error: RpcError): void {
    counts[error.executed === 'no' ? 'one-way-refused' : 'one-way-unconfirmed']++
    if (unreported === undefined && timer === undefined) void Promise.resolve().then(reportLost)
    unreported = { call, error, count: (unreported?.count ?? 0) + 1 }
  }

  function reportLost(): void {
    clock.clearTimer(timer)
    timer = unreported === undefined || isClosed ? undefined : clock.setTimeout(reportLost, FAULT_INTERVAL_MS)
    timer?.unref()
    if (unreported === undefined) return
    const { call, error, count } = unreported
    const message = `one-way calls were lost or not confirmed (${count} since the previous report), such as ${nameOf(call)}: ${error.message}`
    unreported = undefined
    onFault(callError(call, new RpcError(error.code, message, { ...error, cause: { count } })))
  }

  function close(open: readonly IncomingCall[]): void {
    isClosed = true
    reportLost()
    const names = new Map<string, number>()
    for (const call of open) {
      const hasFinished = call.handler !== undefined && !call.isCancelled()
      if (hasFinished || !call.cast || call.source.isAwaited) continue
      counts[call.task ? 'cut-off-event' : 'cut-off-one-way']++
      addCount(names, call.task ? `event ${call.method}` : nameOf(call), 1)
    }
    const { 'cut-off-event': events, 'cut-off-one-way': oneWayCalls } = counts
    const listed = [...names].slice(0, NAMES_MAX).map(([name, count]) => `${name} (${count})`)
    const message = `this node closed and cut off unfinished handlers (${events + oneWayCalls} in total), including ${listed.join(', ')}; they are not retried, so call shutdown() with a longer drain`
    if (names.size > 0) onFault(createFault('SERVICE_FAILED', 'handlers-cut-off', message, { events, oneWayCalls }))
  }

  return { counts, recordLost, close }
}
