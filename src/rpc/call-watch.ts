/**
 * Links the outgoing calls of a node to the handlers that make them, for the service map. It reports who made each call,
 * how much of a handler's time was its own, and whether a failure was only passed on. It is attached to the calls only
 * while it has a listener.
 */
import { ChurnMap } from '../base/churn-map.js'
import { isRpcError, type RpcError } from '../base/errors.js'
import { EVENTS_SERVICE } from '../base/names.js'
import { isFailure } from './api/call-counters.js'
import { isAsyncIterable } from './api/user-streams.js'
import type { Call, EndCallWithResult, NodeResult } from './calls/call.js'
import type { CallInstrumentation, CallWatcher } from './calls/call-instrumentation.js'
import { CallWaits, hasUpload, isCallersMistake } from './serving/call-waits.js'
import { activeCall } from './serving/current-call.js'
import type { IncomingCall } from './serving/incoming-call.js'
import type { InstrumentedServices } from './serving/instrumented-services.js'

/** A call of a method without load shedding that takes longer than this is taken for a long poll. */
const LONG_POLL_MS = 1_000
/** From this age on, a call is reported while it is still running. */
const RUNNING_MS = 1_000

/** The owner of a handler. Only an event handler has a `group`, which is empty if its subscription has none. */
export interface HandlerOwner {
  readonly service: string
  readonly group: string | undefined
}

/** An incoming call or a run of an event handler. */
export interface HandledCall extends HandlerOwner {
  readonly method: string
  readonly outcome: 'answered' | 'failed' | 'passed-on' | 'refused' | 'running'
  readonly code?: string | undefined
  /** Undefined for streams, long polls and refused calls, and for calls that started before the watch. */
  readonly ms: number | undefined
  readonly ownMs: number
  readonly isUpload?: boolean
}

/** An outgoing operation that has ended, unless `isRunning` is set. */
export interface EndedWork {
  /** Undefined outside handlers. */
  readonly from: HandlerOwner | undefined
  readonly ms: number
  readonly isFailed: boolean
  readonly code?: string | undefined
  readonly isRunning?: boolean
}

interface WatchListener {
  handled(call: HandledCall): void
  /** `hasRun` says whether the outcome proves that the method exists. */
  called(call: Call, work: EndedWork, hasRun: boolean): void
}

export class CallWatch implements CallWatcher {
  readonly #now: () => number
  readonly #outgoing: CallInstrumentation
  readonly #incoming: InstrumentedServices
  /** The calls that have started during the watch and have not ended. */
  readonly #handlers = new ChurnMap<IncomingCall, number>()
  readonly #calls = new ChurnMap<Call, { readonly from: HandlerOwner | undefined; readonly startedAt: number }>()
  #listener: WatchListener | undefined

  constructor(now: () => number, outgoing: CallInstrumentation, incoming: InstrumentedServices) {
    this.#now = now
    this.#outgoing = outgoing
    this.#incoming = incoming
  }

  /** Reports all calls to the listener until the returned function is called. There is one listener at a time. */
  listen(listener: WatchListener): () => void {
    this.#listener = listener
    this.#outgoing.watcher = this
    this.#incoming.onStart = (call) => {
      call.waits = new CallWaits()
      call.waits.trackUpload(call.args, this.#now)
      this.#handlers.set(call, this.#now())
    }
    const stopServed = this.#incoming.listen((ms, call, error) => this.#handled(ms, call as IncomingCall, error))
    return () => {
      this.#listener = undefined
      this.#outgoing.watcher = undefined
      this.#incoming.onStart = undefined
      this.#handlers.clear()
      stopServed()
    }
  }

  /** Reports the calls that are still running, with their duration so far. */
  reportRunning(listener: WatchListener): void {
    const now = this.#now()
    for (const [call, startedAt] of this.#handlers) {
      const { service, group, method, waits, state, output } = call
      const ms = now - startedAt
      if (ms <= RUNNING_MS || output !== undefined) continue
      const isTimed = state === 'running' && !isOpenEnded(call, ms)
      const ownMs = Math.max(0, ms - (waits?.totalMs(now, true) ?? 0))
      const isUpload = hasUpload(call.args)
      listener.handled({ service, group, method, outcome: 'running', ms: isTimed ? ms : undefined, ownMs, isUpload })
    }
    for (const [call, { from, startedAt }] of this.#calls) {
      const ms = now - startedAt
      if (ms > RUNNING_MS) listener.called(call, { from, ms, isFailed: false, isRunning: true }, false)
    }
  }

  /**
   * Starts an operation of the current handler, such as a call or `publish`. The returned function ends it, and takes
   * its error and the errors that its contract declares.
   */
  begin(isAwaited = true): (error: unknown, declaredErrors?: object) => EndedWork {
    const handler = activeCall()
    const from = handler === undefined ? undefined : { service: handler.service, group: handler.group }
    const waits = isAwaited ? handler?.waits : undefined
    const wait = { startedAt: this.#now() }
    waits?.begin(wait)
    return (error, declaredErrors) => {
      const now = this.#now()
      const isFailed = isFailure(error, declaredErrors)
      waits?.end(wait, now)
      if (isFailed && !isCallersMistake(error)) waits?.recordFailure(error, now)
      return { from, ms: now - wait.startedAt, isFailed, code: isRpcError(error) ? error.code : undefined }
    }
  }

  called(call: Call): EndCallWithResult | undefined {
    // A publisher waits for `publish`, and not for the calls that deliver its event.
    if (call.service === EVENTS_SERVICE) return undefined
    // A handler may do its own work between the items of a stream, so only the reads count as waiting.
    const end = this.begin(call.stream !== true)
    if (call.stream !== true) this.#calls.set(call, { from: activeCall(), startedAt: this.#now() })
    return (given, value) => {
      this.#calls.delete(call)
      const error = call.all === true && given === undefined ? firstFailure(call, value) : given
      const hasRun = error === undefined ? !call.cast && call.all !== true : isRpcError(error, 'REMOTE')
      const work = end(error, call.listed)
      this.#listener?.called(call, work, hasRun)
    }
  }

  reading<Step>(step: Promise<Step>): Promise<Step> {
    if (activeCall()?.waits === undefined) return step
    const end = this.begin()
    return step.then(
      (value) => {
        end(undefined)
        return value
      },
      (error: unknown) => {
        end(error)
        throw error
      },
    )
  }

  #handled(ms: number, call: IncomingCall, error: RpcError | undefined): void {
    this.#handlers.delete(call)
    // The names in a call to an unknown service or method are arbitrary, so such a call belongs to no handler.
    if (error?.code === 'NOT_PROVIDED' || error?.code === 'NO_METHOD') return
    const { service, group, method, waits } = call
    const waitedMs = Math.min(ms, waits?.totalMs(this.#now(), error !== undefined || call.isCancelled()) ?? 0)
    const code = call.isCancelled() && call.remaining() < 1 ? 'DEADLINE_EXCEEDED' : error?.code
    const outcome = outcomeOf(call, error, waitedMs > ms / 2)
    const ownMs = ms - waitedMs
    const isTimed = waits !== undefined && outcome !== 'refused' && !isOpenEnded(call, ms)
    const isUpload = hasUpload(call.args)
    this.#listener?.handled({ service, group, method, outcome, code, ms: isTimed ? ms : undefined, ownMs, isUpload })
  }
}

function outcomeOf(call: IncomingCall, error: RpcError | undefined, hasMostlyWaited: boolean): HandledCall['outcome'] {
  if (isCallersMistake(error)) return 'answered'
  if (error?.executed === 'no') return 'refused'
  const hasTimedOut = error?.code === 'DEADLINE_EXCEEDED' || (call.isCancelled() && call.remaining() < 1)
  // What a handler waited for before the watch is unknown, so its failure is not attributed to it.
  const failed = call.waits === undefined ? 'passed-on' : 'failed'
  // A handler that has used up the time itself is at fault, even though its last call timed out too.
  if (hasTimedOut) return hasMostlyWaited ? 'passed-on' : failed
  if (error === undefined || call.isCancelled() || call.listedError !== undefined) return 'answered'
  return call.waits?.hasPassedOnError === true ? 'passed-on' : failed
}

/** Whether the duration of a call says nothing about its handler's speed, as for a returned stream or a long poll. */
function isOpenEnded(call: IncomingCall, ms: number): boolean {
  if (call.isUntimedStream(ms) || (!hasUpload(call.args) && call.args.some(isAsyncIterable))) return true
  return ms > LONG_POLL_MS && (call.watchesDrain || call.provided?.neverShed?.has(call.method) === true)
}

/** Returns the first failure among the results of a call to all instances. Middleware may have replaced the results. */
function firstFailure({ listed }: Call, results: unknown): unknown {
  if (!Array.isArray(results)) return undefined
  const errors = results.map((result: NodeResult | undefined) => (result?.ok === false ? result.error : undefined))
  return errors.find((error) => isFailure(error, listed))
}
