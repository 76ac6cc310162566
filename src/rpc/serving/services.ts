/**
 * Holds the services and modules of a node, and takes each incoming call through its stages: method lookup, admission,
 * authorization, the handler and the outcome. Remote calls, local calls and events all come through `serve`. The source
 * of a call enforces its deadline and reports it through `ended`.
 */
import type { Clock } from '../../base/clock.js'
import type { Deadlines } from '../../base/deadlines.js'
import { withoutStack } from '../../base/error-values.js'
import { declaredCode, invalidInput, isRpcError, type OverloadLimit, RpcError, ShoalError } from '../../base/errors.js'
import { describe, nameProblem } from '../../base/names.js'
import { isThenable } from '../../base/promises.js'
import { CallCounters, isDeclared, sumOf } from '../api/call-counters.js'
import { type CancelReason, nameOf } from '../api/call-request.js'
import type { Ending } from './adaptive-limit.js'
import { AdmissionQueue } from './admission-queue.js'
import { Authorization, type Authorize, type Denial } from './authorization.js'
import { type Capacity, capacityProblem, exceedsLimit, Load, type MethodLoad } from './capacity.js'
import { runInCall } from './current-call.js'
import { HandlerRunner, type HandlerRunnerOptions } from './handler-runner.js'
import type { CallOwner, CallServer, IncomingCall } from './incoming-call.js'
import type { AnyFunction } from './methods.js'
import type { Middleware } from './middleware.js'
import { type CallableService, callableService, type HandlersStats, type Provided } from './provided.js'

export interface ServicesOptions extends HandlerRunnerOptions {
  readonly now: () => number
  readonly clock: Pick<Clock, 'setImmediate'>
  readonly deadlines: Deadlines
  /** Middleware for every incoming call. It runs outside the middleware of the service. */
  readonly use?: readonly Middleware[] | undefined
  readonly authorize?: Authorize | undefined
  /** `false` turns load shedding off for all services. Default true. */
  readonly loadShedding?: boolean | undefined
}

/** How long a drain waits for a stream whose reader has gone. */
const UNREAD_GRACE_MS = 1_000
/** How long a handler that ignores `signal` or hangs keeps its concurrency slot after its call has ended. */
const OVERDUE_MS = 10_000
/** A handler that ends this close to its deadline was ended by the deadline. */
const CUT_SHORT_MS = 10
/** A timer that is late by more than this shows that the event loop was blocked. */
const STALL_MS = 1_000
/** The minimum interval between two faults about overdue handlers of the same service. */
const FAULT_INTERVAL_MS = 60_000

/** The handlers of one service that are still running `OVERDUE_MS` after their calls ended. */
interface Overdue {
  count: number
  reportedAt: number
}

export class Services implements CallServer, CallOwner {
  readonly counters: CallCounters
  readonly #options: ServicesOptions
  readonly #node: string
  readonly #now: () => number
  readonly #authorization: Authorization | undefined
  readonly #runner: HandlerRunner
  readonly #queue: AdmissionQueue
  readonly #services = new Map<string, CallableService>()
  /** Returns the module that answers while no service of its name is provided. */
  readonly #fallbacks = new Map<string, () => CallableService>()
  readonly #load = new Load()
  /** Cancelled streams, with the time of cancellation. Their generators may be waiting for an item that never comes. */
  readonly #unread = new Map<IncomingCall, number>()
  /** Has an entry for each service that has ever had an overdue handler. */
  readonly #overdue = new Map<string, Overdue>()
  #cancelledRunning = 0
  #ignoredCancel = 0
  #refusedByGuards = 0
  /** Only the names of the latest call are kept, because the call itself would keep its arguments in memory. */
  #latestService = ''
  #latestMethod = ''
  /** The number of calls that were refused. */
  refused = 0

  constructor(options: ServicesOptions) {
    this.#options = options
    const { node, authorize: hook, now, clock, onFault: onFailed } = options
    this.#node = node
    this.#now = now
    this.counters = new CallCounters(now)
    this.#authorization = hook === undefined ? undefined : new Authorization({ hook, now, onFailed })
    this.#runner = new HandlerRunner(options)
    this.#queue = new AdmissionQueue({
      serve: (call) => this.serve(call),
      shed: (call, service, waitedMs) =>
        this.#shed(call, service, `waited ${Math.round(waitedMs)} ms for the event loop`),
      drop: (call, service) =>
        this.#reject(
          call,
          service,
          this.#refusal('CANCELLED', `dropped ${nameOf(call)}, which was cancelled before it started`),
        ),
      expireAt: (call, at) => {
        call.deadlineAt = at
        // A call that has waited before is already in the list of deadlines, whose timer may be set for a later time.
        if (call.hasWaited) options.deadlines.add(call)
      },
      now,
      clock,
      load: this.#load,
    })
  }

  /** Makes a service callable. Throws INVALID_ARGUMENT, and changes nothing, if its name is invalid or taken. */
  provide(service: string, provided: Provided): void {
    this.#checkNew('service', service, provided.methods)
    const { use, loadShedding } = this.#options
    const settings = loadShedding === false ? { ...provided, loadShedding } : provided
    this.#services.set(service, callableService(service, settings, this.counters.of(service), use))
  }

  /** Makes the functions of a module callable on this node, without announcing the module. Throws like `provide`. */
  expose(module: string, functions: object, settings: Pick<Provided, 'loadShedding' | 'guard'> = {}): void {
    this.#checkNew('module', module, functions)
    this.provide(module, { methods: functions, admission: () => 'running', ...settings })
  }

  /**
   * Like `expose`, but the name stays free: a service of that name takes precedence while it is provided. The module
   * sheds no load, and has no counters until it is first called.
   */
  exposeFallback(name: string, functions: object): void {
    const provided: Provided = { methods: functions, admission: () => 'running', loadShedding: false }
    let module: CallableService | undefined
    this.#fallbacks.set(name, () => {
      module ??= callableService(name, provided, this.counters.of(name), this.#options.use)
      return module
    })
  }

  /** Removes a service or module and lets its running calls continue. Returns false if there is none with this name. */
  remove(name: string): boolean {
    return this.#services.delete(name)
  }

  /** Resolves when the service has no running or queued call. Never rejects. */
  idle(name: string): Promise<void> {
    return this.#services.get(name)?.load.idle() ?? Promise.resolve()
  }

  /**
   * Whether the named service, or else any service, has a running or queued call. Streams without a reader do not
   * count.
   */
  isBusy(name?: string): boolean {
    const service = name === undefined ? undefined : this.#services.get(name)
    const load = name === undefined ? this.#load : service?.load
    if (load === undefined || load.isIdle()) return false
    const unreadBy = this.#now() - UNREAD_GRACE_MS
    let unread = 0
    for (const [{ provided }, since] of this.#unread)
      if (since <= unreadBy && (service === undefined || provided === service)) unread++
    return !load.isIdle(unread)
  }

  running(name: string): number {
    return this.#services.get(name)?.load.count ?? 0
  }

  /** The number of handlers that are still running long after their calls ended. `running` does not count them. */
  overdueOf(name: string): number {
    return this.#overdue.get(name)?.count ?? 0
  }

  /** Aborts or resets `drainSignal` for the named service, or else for all services and modules. */
  setDraining(isDraining: boolean, name?: string): void {
    for (const service of this.#services.values()) {
      if (name !== undefined && service.name !== name) continue
      if (isDraining) service.drain.begin()
      else service.drain.end()
    }
  }

  /** The call whose handler was started last, as `service.method`. */
  get latestCall(): string | undefined {
    return this.#latestService === '' ? undefined : `${this.#latestService}.${this.#latestMethod}`
  }

  get inFlight(): number {
    return this.#load.count
  }

  stats(): HandlersStats {
    const inFlightByService: Record<string, number> = Object.create(null)
    const shedByService: Record<string, number> = Object.create(null)
    const adaptiveLimits: Record<string, number> = Object.create(null)
    const now = this.#now()
    for (const { name, load, shed, loadShedding, methodLoads } of this.#services.values()) {
      inFlightByService[name] = load.count
      if (loadShedding) shedByService[name] = shed
      for (const [method, { adaptive }] of methodLoads.byName) {
        const limit = adaptive.current(now)
        if (limit !== undefined) adaptiveLimits[`${name}/${method}`] = limit
      }
    }
    const { calls: served, failed } = sumOf(this.counters.all())
    return {
      inFlight: this.#load.count,
      inFlightByService,
      shedByService,
      adaptiveLimits,
      cancelledRunning: this.#cancelledRunning,
      overdue: [...this.#overdue.values()].reduce((sum, { count }) => sum + count, 0),
      ignoredCancel: this.#ignoredCancel,
      served,
      failed,
      refused: this.refused,
      unauthorized: (this.#authorization?.denied ?? 0) + this.#refusedByGuards,
      authorizeFailed: this.#authorization?.failed ?? 0,
    }
  }

  serve(call: IncomingCall): void {
    call.holder = this
    call.now = this.#now
    const service = this.#services.get(call.service) ?? this.#fallbacks.get(call.service)?.()
    call.lookedAt ??= this.#now()
    const now = call.lookedAt
    const handler = this.#handlerFor(service, call, now)
    if (service === undefined || typeof handler !== 'function') {
      this.#reject(call, service, handler as RpcError)
      return
    }
    const method = call.eventHandler === undefined ? service.methodLoads.of(call.method) : undefined
    if (!this.#admit(call, service, method, now)) return
    this.#takeSlot(call, service, method)
    // An event delivery needs no authorization, because the call that carried the event was authorized.
    if (this.#authorization === undefined || call.eventHandler !== undefined) this.#start(call, service, handler)
    else this.#authorize(this.#authorization, call, service, handler)
  }

  /** Whether the call may start now. If not, it has been queued or refused. */
  #admit(call: IncomingCall, service: CallableService, method: MethodLoad | undefined, now: number): boolean {
    const { share } = call
    // The caller of a one-way call would not learn that it was shed, and the length of a stream is not latency.
    if (service.loadShedding && !call.cast && call.output === undefined && !service.neverShed?.has(call.method)) {
      call.shedsNewCalls = method?.adaptive.isMostlyBypassed === false
      if (method?.adaptive.hasSeenQueueing === true && !this.#fitsAdaptiveLimit(call, service, method, now))
        return false
      if (share !== undefined && !call.hasWaited && this.#queue.tryQueueForLoop(service, call, share)) return false
    }
    if (method?.capacity !== undefined && !this.#hasSlot(call, service, method.capacity)) return false
    return this.#hasSlot(call, service, service)
  }

  /** Whether the adaptive limit of its method has room for the call. If not, the call has been shed. */
  #fitsAdaptiveLimit(call: IncomingCall, service: CallableService, method: MethodLoad, now: number): boolean {
    // Queued calls count for a new call, so that it is refused as soon as it is read, before handlers block the loop
    // again.
    const ahead = method.count + (call.hasWaited ? 0 : method.deferred)
    const timeoutMs = call.endsAt - now
    const limit = method.adaptive.limitFor(timeoutMs, now, call.share?.blockedMs(), call.isInner)
    if (limit === Number.POSITIVE_INFINITY || !exceedsLimit(ahead, limit, service.load, call.places)) return true
    method.adaptive.recordShed(now)
    this.#shed(call, service, `would wait too long behind ${ahead} other calls`)
    return false
  }

  /** Whether a fixed limit has a slot for the call. If not, the call has been queued or refused. */
  #hasSlot(call: IncomingCall, service: CallableService, capacity: Capacity): boolean {
    const problem = capacityProblem(capacity, call.places, call.hasWaited)
    if (problem === undefined) return true
    const refusal =
      capacity === service
        ? this.#refusal('OVERLOADED', `${problem} for '${call.service}'`)
        : this.#refusal('OVERLOADED', `${problem} for ${nameOf(call)}`, 'method')
    if (!this.#queue.tryQueueForSlot(service, capacity, call, refusal)) this.#reject(call, service, refusal)
    return false
  }

  #shed(call: IncomingCall, service: CallableService, reason: string): void {
    service.shed++
    const what = `is overloaded and shed a call to ${nameOf(call)}, which ${reason}`
    this.#reject(call, service, this.#refusal('OVERLOADED', what, 'adaptive'))
  }

  /** Refuses a call before it has taken a slot. */
  #reject(call: IncomingCall, service: CallableService | undefined, refusal: RpcError): void {
    this.refused++
    service?.counter.addRefusal(refusal)
    call.settle({ ok: false, error: refusal })
  }

  #takeSlot(call: IncomingCall, service: CallableService, method: MethodLoad | undefined): void {
    call.provided = service
    service.load.add(call.places)
    this.#load.add()
    if (method === undefined) return
    call.methodLoad = method
    call.concurrency = ++method.count
    method.capacity?.load.add(call.places)
    method.adaptive.recordStart(method.count, call.endsAt - (call.lookedAt ?? 0))
  }

  /** Returns the handler for a call, or the error that refuses the call with `executed: 'no'`. */
  #handlerFor(service: CallableService | undefined, call: IncomingCall, now: number): AnyFunction | RpcError {
    if (service === undefined) return this.#refusal('NOT_PROVIDED', `does not provide '${call.service}'`)
    const closed = this.#admissionError(service, call)
    if (closed !== undefined) return closed
    const { callable } = service
    const method =
      call.eventHandler === undefined ? callable.find(call.method) : { handler: call.eventHandler, isStream: false }
    if (method === undefined) {
      const what = `has no method ${describe(call.method)} in '${call.service}'`
      const hint =
        '; the method is inherited from a class of Node.js or of a package, so it can be called only if a contract declares it'
      return this.#refusal('NO_METHOD', callable.isHiddenInherited(call.method) ? what + hint : what)
    }
    const { handler, isStream } = method
    if (isStream !== (call.output !== undefined) && (isStream || callable.declaresStreams))
      return this.#refusal('NO_METHOD', kindProblem(call, isStream))
    const reason = service.guard?.(call)
    if (reason === undefined) return this.#deadlineError(call, now) ?? handler
    this.#refusedByGuards++
    return this.#unauthorized(call, { reason })
  }

  #admissionError(service: CallableService, { cannotReportRefusal }: IncomingCall): RpcError | undefined {
    const admission = service.admission()
    if (admission === 'running' || (cannotReportRefusal && admission === 'draining')) return undefined
    const reason = service.reason()
    const because = reason === undefined || reason === '' ? '' : `: ${reason}`
    if (admission !== 'unavailable') return this.#refusal('DRAINING', `is draining '${service.name}'${because}`)
    return this.#refusal('UNAVAILABLE', `is not currently serving '${service.name}'${because}`)
  }

  #deadlineError(call: IncomingCall, now: number): RpcError | undefined {
    if (call.endsAt > now) return undefined
    return this.#refusal('DEADLINE_EXCEEDED', `received ${nameOf(call)} after its deadline`)
  }

  #refusal(code: RpcError['code'], what: string, limit?: OverloadLimit): RpcError {
    const node = this.#node
    // Without a stack: a caller can cause many refusals.
    return withoutStack(() => new RpcError(code, `node '${node}' ${what}`, { executed: 'no', node, limit }))
  }

  #unauthorized(call: IncomingCall, { reason }: Denial): RpcError {
    const node = this.#node
    // The HTTP gateway of released versions looks for ` to '<caller>': 401` in this message, so that phrase must stay.
    const denied = `node '${node}' does not allow ${nameOf(call)} to '${call.caller.node}'`
    const message = reason === undefined ? denied : `${denied}: ${reason}`
    return withoutStack(() => new RpcError('UNAUTHORIZED', message, { executed: 'no', node, reason }))
  }

  #authorize(authorization: Authorization, call: IncomingCall, service: CallableService, handler: AnyFunction): void {
    call.state = 'asking'
    const decide = (denial: Denial | undefined): void => {
      if (call.state !== 'asking') return
      // The service may have started to drain, or the deadline may have passed, while the hook ran.
      const refusal =
        denial === undefined
          ? (this.#admissionError(service, call) ?? this.#deadlineError(call, this.#now()))
          : this.#unauthorized(call, denial)
      if (refusal === undefined) this.#start(call, service, handler)
      else this.#rejectAdmitted(call, refusal)
    }
    const answer = runInCall(call, (asked) => authorization.check(asked))
    if (answer instanceof Promise) void answer.then(decide)
    else decide(answer)
  }

  /** Refuses a call that has already taken a slot. */
  #rejectAdmitted(call: IncomingCall, error: RpcError): void {
    this.refused++
    call.provided?.counter.addRefusal(error)
    this.#finish(call, false)
    call.settle({ ok: false, error })
  }

  #start(call: IncomingCall, service: CallableService, handler: AnyFunction): void {
    call.state = 'running'
    call.handler = handler
    service.counter.calls++
    call.share?.recordHandler()
    this.#latestService = service.name
    this.#latestMethod = call.method
    let result: unknown
    let pending: Promise<unknown> | undefined
    try {
      result = runInCall(call, this.#runner.invoke)
      if (isThenable(result)) pending = Promise.resolve(result)
    } catch (thrown) {
      this.#failed(call, thrown)
      return
    }
    if (pending === undefined) this.#answered(call, result, true)
    else
      pending.then(
        // A cancelled stream ends without an error, which does not mean that its handler ignored `signal`.
        (value) => this.#answered(call, value, call.output === undefined),
        (thrown: unknown) => this.#failed(call, thrown),
      )
  }

  #answered(call: IncomingCall, value: unknown, hasResult: boolean): void {
    this.#measure(call)
    this.#finish(call, hasResult)
    call.settle(new Answered(value))
  }

  #failed(call: IncomingCall, thrown: unknown): void {
    this.#measure(call, thrown)
    this.#finish(call, false)
    const outcome = this.#runner.failure(call, thrown)
    if (!outcome.ok) {
      const { error } = outcome
      call.listedError = isDeclared(thrown)
        ? error.remote?.code?.toString()
        : declaredCode(error, call.provided?.errors)
      // A timeout was already counted at the deadline, because the handler might never have returned.
      if (!call.isCancelled() && call.listedError === undefined) call.provided?.counter.addFailure(error)
    }
    call.settle(outcome)
  }

  /** Reports the latency of a handler to the adaptive limit. */
  #measure(call: IncomingCall, thrown?: unknown): void {
    const { methodLoad, concurrency, lookedAt = 0, output, share } = call
    if (methodLoad === undefined || output !== undefined) return
    if (!methodLoad.adaptive.wantsSample(concurrency)) return
    const now = this.#now()
    methodLoad.adaptive.recordEnd(concurrency, now - lookedAt, endingOf(call, thrown, now), now)
    if (methodLoad.adaptive.hasSeenQueueing) share?.watchLoop()
  }

  /** Frees the slot of a call whose handler has returned, unless `overdue` has already freed it. */
  #finish(call: IncomingCall, hasResult: boolean): void {
    call.finish()
    if (call.isCancelled()) {
      this.#unread.delete(call)
      this.#cancelledRunning--
      if (hasResult) this.#ignoredCancel++
      if (call.isSettled) {
        const overdue = this.#overdue.get(call.service)
        if (overdue !== undefined) overdue.count--
        return
      }
    }
    this.#freeSlot(call)
  }

  #freeSlot({ provided, methodLoad, places }: IncomingCall): void {
    if (methodLoad !== undefined) methodLoad.count--
    methodLoad?.capacity?.load.remove(places)
    provided?.load.remove(places)
    this.#load.remove()
  }

  ended(call: IncomingCall, reason: CancelReason): void {
    if (call.state === 'waiting') this.#queue.refuse(call)
    else if (call.state === 'asking') {
      // The handler has not started, so the call is refused and the hook's result will be ignored.
      this.#cancel(call, reason)
      const code = reason === 'deadline' ? 'DEADLINE_EXCEEDED' : 'CANCELLED'
      this.#rejectAdmitted(
        call,
        this.#refusal(code, `was still waiting for the authorize hook when the call to ${nameOf(call)} ended`),
      )
    } else if (call.state === 'running') this.#cancel(call, reason)
  }

  #cancel(call: IncomingCall, reason: CancelReason): void {
    if (call.isCancelled()) return
    this.#cancelledRunning++
    if (reason === 'deadline' && call.state === 'running') {
      const message = `${nameOf(call)} did not answer before its deadline`
      call.provided?.counter.addFailure({ code: 'DEADLINE_EXCEEDED', message })
    }
    if (call.output !== undefined) this.#unread.set(call, this.#now())
    call.cancel(reason)
    if (call.state !== 'finished') this.#scheduleOverdue(call)
  }

  #scheduleOverdue(call: IncomingCall): void {
    call.deadlineAt = this.#now() + OVERDUE_MS
    this.#options.deadlines.add(call)
  }

  /**
   * Refuses a call that has been queued for too long, or frees the slot of an overdue handler. Otherwise hanging
   * handlers could block a service forever.
   */
  overdue(call: IncomingCall): void {
    if (call.state === 'waiting') {
      this.#queue.refuse(call)
      return
    }
    if (call.isSettled) return
    const now = this.#now()
    if (now - call.deadlineAt > STALL_MS) {
      this.#scheduleOverdue(call) // The process was stalled, so the handler had no chance to return.
      return
    }
    this.#unread.delete(call)
    this.#freeSlot(call)
    call.giveUp()
    const service = this.#overdue.get(call.service) ?? { count: 0, reportedAt: Number.NEGATIVE_INFINITY }
    this.#overdue.set(call.service, service)
    service.count++
    if (now - service.reportedAt < FAULT_INTERVAL_MS) return
    service.reportedAt = now
    const message =
      `the handler of ${nameOf(call)} is still running ${OVERDUE_MS / 1_000} s after its call ended; ` +
      'make the handler return when currentCall().signal is aborted'
    this.#options.onFault?.(new ShoalError('SERVICE_FAILED', message))
  }

  #checkNew(kind: 'service' | 'module', name: string, functions: unknown): void {
    const problem = nameProblem(name)
    if (problem !== undefined) throw invalidInput(`the name of a ${kind} ${problem}`)
    if (typeof functions !== 'object' || functions === null || Array.isArray(functions))
      throw invalidInput(`${kind} '${name}' needs an object with functions, got ${describe(functions)}`)
    if (this.#services.has(name)) {
      throw invalidInput(
        `'${name}' is already provided or exposed by node '${this.#node}'; stop it first if it is a service, ` +
          'or choose another name (services and modules share one set of names)',
      )
    }
  }
}

/**
 * The outcome of a successful call. Like everything that is allocated for each call, it is a class instance: V8 may
 * allocate object literals in the old generation, which doubles the time of a local call.
 */
class Answered {
  readonly ok = true
  readonly value: unknown

  constructor(value: unknown) {
    this.value = value
  }
}

function endingOf(call: IncomingCall, thrown: unknown, now: number): Ending {
  // A handler whose inner call was shed has wasted its work, just like a handler that ran out of time.
  if (isRpcError(thrown) && (thrown.limit === 'adaptive' || thrown.remote?.code === 'OVERLOADED'))
    return 'innerCallShed'
  if (isRpcError(thrown, 'DEADLINE_EXCEEDED')) return 'late'
  if (Math.abs(now - call.endsAt) < CUT_SHORT_MS) return 'cutShort'
  return now < call.endsAt ? 'inTime' : 'late'
}

/** Explains that a streaming method was called for a single value, or the reverse. */
function kindProblem(call: IncomingCall, isStream: boolean): string {
  if (isStream)
    return `answers ${nameOf(call)} with a stream: declare it with stream() in the contract, or call it with streamCb`
  return `answers ${nameOf(call)} with a single value, not a stream: declare it with method() in the contract, or call it with callCb`
}
