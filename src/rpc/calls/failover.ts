/**
 * Failover and hedging within one retry round. The instances are tried one after another, and the `executed` field of
 * each failure decides whether the next instance may be tried. If an instance takes longer than `hedge` allows, or is
 * unresponsive, a second attempt runs in parallel. The first answer wins, and the other attempt is cancelled.
 *
 * A call without `hedge` that succeeds on its first instance never creates a `Failover`.
 */
import type { AbortWatch } from '../../base/abort-watch.js'
import { captureContext } from '../../base/async-context.js'
import { withoutStack } from '../../base/error-values.js'
import { RpcError } from '../../base/errors.js'
import { isTransportFailure, type UnresponsiveAttempt, unresponsiveAttemptOf } from '../api/call-failure.js'
import { type Attempt, type CallRequest, type Cancellable, isIdempotentOn } from '../api/call-request.js'
import type { Candidate } from '../api/directory.js'
import { type Call, isCancelled } from './call.js'
import {
  AttemptHistory,
  attributeFailure,
  type FailedTry,
  isArgumentRefusal,
  mayRunLocallyInstead,
  mayTryAgain,
} from './retry-rule.js'

export interface FailoverOptions {
  readonly attempt: Attempt
  readonly now: () => number
  readonly setTimer: (callback: () => void, ms: number) => () => void
  readonly aborts: AbortWatch<Cancellable>
  /**
   * Lists the instances again. It is called when all known instances have failed, because new ones may have started.
   */
  readonly listInstances: (call: Call) => readonly Candidate[]
  /** Called after a retryable failure. Returns false if trying `next` would only add to an overload. */
  readonly mayFailOver: (call: Call, failed: FailedTry, next: Candidate) => boolean
  /** Returns false if the retry budget does not allow a hedged attempt. */
  readonly mayHedge: () => boolean
  /** An instance was slow, unresponsive or unavailable, and an instance that was tried later has run the call. */
  readonly onOutperformed: (loser: Candidate) => void
}

/** An attempt that has not been answered yet. */
interface RunningAttempt {
  readonly candidate: Candidate
  readonly request: CallRequest
  /** Set once the instance is unresponsive. The attempt keeps running, and a late answer still counts. */
  cancel?: () => void
}

export class Failover {
  readonly #options: FailoverOptions
  readonly #call: Call
  readonly #history: AttemptHistory
  #candidates: readonly Candidate[]
  readonly #tried = new Set<string>()
  /** Nodes that may be tried again, because their connection failed and not their instance. */
  readonly #retryableNodes = new Set<string>()
  /** The service versions that have rejected the arguments. Other instances of these versions are skipped. */
  readonly #rejectedByVersions = new Set<string | undefined>()
  /** The attempts in flight, oldest first. */
  readonly #running: RunningAttempt[] = []
  /**
   * The request object that all attempts share. A peer recognizes a call that comes back by the identity of this
   * object.
   */
  #request: CallRequest
  /** Cancels all attempts. It is created only when attempts start to run in parallel. */
  #controller: AbortController | undefined
  #cancelTimer: (() => void) | undefined
  /**
   * Instances that refused the call as UNAVAILABLE. They are blamed only if another instance runs the call. If all
   * refuse, the call itself is the cause, for example because its customer has used up a quota.
   */
  readonly #unavailable: Candidate[] = []
  /** Nodes that may have started to execute the call. */
  readonly #mayHaveRunOn = new Set<string>()
  #hasUnresponsive = false
  #probed: Candidate | undefined
  /**
   * The error with which the call will fail. Attempts in flight are still awaited, because they determine `executed`.
   */
  #finalError: RpcError | undefined
  #isSettled = false
  #resolve: (value: unknown) => void = () => {}

  constructor(options: FailoverOptions, call: Call, candidates: readonly Candidate[]) {
    this.#options = options
    this.#call = call
    this.#request = call
    this.#candidates = candidates
    this.#history = new AttemptHistory(call)
  }

  /**
   * Continues after the first attempt has failed. If no instance answers, rejects with the last error and all attempts.
   */
  afterFailure(first: Candidate, error: unknown): Promise<unknown> {
    return new Promise((resolve) => {
      this.#resolve = resolve
      this.#handleFailure(this.#register(first), error)
    })
  }

  /** Tries the first instance, and a second instance in parallel if no answer arrives within `afterMs`. */
  hedge(afterMs: number): Promise<unknown> {
    return new Promise((resolve) => {
      this.#resolve = resolve
      this.#becomeParallel()
      const inContext = captureContext()
      this.#cancelTimer = this.#options.setTimer(() => inContext(() => this.#handleHedgeDelay()), afterMs)
      const first = this.#nextUntried()
      if (first !== undefined) this.#startAttempt(first)
    })
  }

  /** Tries a remote instance until `deadlineAt`. After any failure, the local instance gets the call. */
  probe(remote: Candidate, deadlineAt: number): Promise<unknown> {
    return new Promise((resolve) => {
      this.#resolve = resolve
      this.#probed = remote
      this.#await(this.#register(remote), this.#options.attempt(remote, { ...this.#call, deadlineAt }))
    })
  }

  cancel(): void {
    this.#controller?.abort(this.#call.signal?.reason)
  }

  #register(candidate: Candidate): RunningAttempt {
    const running: RunningAttempt = { candidate, request: this.#request }
    this.#tried.add(candidate.node)
    this.#running.push(running)
    return running
  }

  #startAttempt(candidate: Candidate): void {
    const running = this.#register(candidate)
    try {
      this.#await(running, this.#options.attempt(candidate, this.#request))
    } catch (error) {
      this.#end(error) // An attempt throws synchronously only if the call stack is exhausted.
    }
  }

  #await(running: RunningAttempt, answer: Promise<unknown>): void {
    answer.then(
      (value) => this.#handleAnswer(running, value),
      (error: unknown) => this.#handleFailure(running, error),
    )
  }

  #handleAnswer(running: RunningAttempt, value: unknown): void {
    if (this.#isSettled) return
    const at = this.#running.indexOf(running)
    for (const slow of this.#running.slice(0, at)) this.#options.onOutperformed(slow.candidate)
    this.#blameUnavailable()
    this.#running.splice(at, 1)
    this.#resolve(value)
    if (this.#call.stream !== true || running.request.signal !== this.#controller?.signal) {
      this.#stop()
      return
    }
    // The stream has only just started, so its signal must not be aborted. All other attempts of a stream are
    // unresponsive, and each has its own `cancel`.
    this.#isSettled = true
    for (const { cancel } of [...this.#running]) cancel?.()
  }

  #handleFailure(running: RunningAttempt, error: unknown): void {
    if (this.#isSettled) return
    try {
      const unresponsive = unresponsiveAttemptOf(error)
      const { candidate } = running
      attributeFailure(error, candidate, this.#call)
      if (unresponsive !== undefined) this.#keepUnresponsive(running, unresponsive)
      else this.#running.splice(this.#running.indexOf(running), 1)
      const { code, executed } = error as RpcError
      if (executed !== 'no') this.#mayHaveRunOn.add(candidate.node)
      if (executed === 'yes') this.#blameUnavailable()
      if (code === 'UNAVAILABLE') this.#unavailable.push(candidate)
      this.#continueAfter(
        candidate,
        unresponsive === undefined ? this.#history.addAttempt(candidate.node, error) : (error as RpcError),
      )
    } catch (bug) {
      this.#end(bug)
    }
  }

  /** An instance has run the call, which shows that the instances that refused it as UNAVAILABLE were at fault. */
  #blameUnavailable(): void {
    for (const candidate of this.#unavailable.splice(0)) this.#options.onOutperformed(candidate)
  }

  #keepUnresponsive(running: RunningAttempt, { answer, cancel }: UnresponsiveAttempt): void {
    running.cancel = cancel
    this.#await(running, answer)
    this.#hasUnresponsive = true
  }

  /** The hedge delay has passed without an answer from the first instance. */
  #handleHedgeDelay(): void {
    if (this.#isSettled || this.#finalError !== undefined || this.#running.length > 1) return
    try {
      const next = this.#nextUntried()
      if (next !== undefined && !isCancelled(this.#call) && this.#options.mayHedge()) this.#startAttempt(next)
    } catch {
      // The user's `where` filter threw. The first attempt continues without a hedge.
    }
  }

  /** Decides what follows an attempt that failed or became unresponsive. Other attempts may still be in flight. */
  #continueAfter(from: Candidate, error: RpcError): void {
    const local = this.#localFallback(from, error)
    if (local !== undefined) {
      this.#startAttempt(local)
      return
    }
    // A probe that stalled has handed the call to the local instance, so its late failure does not matter.
    if (from === this.#probed && this.#running.some(({ candidate }) => candidate.local)) return
    if (isTransportFailure(error)) this.#retryableNodes.add(from.node)
    if (isArgumentRefusal(error)) this.#rejectedByVersions.add(from.version)
    else if (!mayTryAgain(error, this.#call)) this.#finalError ??= error
    // An attempt that may have executed is not replaced while another instance is working on the call. The attempts of
    // a stream share one signal, so at most one of them may be responsive at a time.
    const isReplaced =
      (error.executed === 'no' && this.#call.stream !== true) ||
      this.#running.every(({ cancel }) => cancel !== undefined)
    const next = isReplaced && this.#finalError === undefined ? this.#next(from, error) : undefined
    if (next !== undefined) {
      if (this.#running.length > 0) this.#becomeParallel()
      this.#startAttempt(next)
      return
    }
    if (this.#running.every(({ candidate }) => this.#rejectedByVersions.has(candidate.version)))
      this.#finalError ??= error
    if (this.#running.length === 0 || this.#finalError?.executed === 'yes') this.#fail(this.#finalError ?? error)
    else if (this.#finalError !== undefined) this.#cancelRunning()
  }

  /** Returns the local instance if it has not been tried, and this failure is due to the call having left it. */
  #localFallback(from: Candidate, error: RpcError): Candidate | undefined {
    if (from !== this.#probed && !mayRunLocallyInstead(error, this.#call)) return undefined
    if (this.#candidates.length === 0) this.#candidates = this.#options.listInstances(this.#call)
    return this.#candidates.find((each) => each.local && !this.#tried.has(each.node) && this.#mayRunOn(each))
  }

  /** An attempt that could be a second run needs the agreement of its instance, and of those that are still running. */
  #mayRunOn(candidate: Candidate): boolean {
    if (this.#running.length === 0 && this.#mayHaveRunOn.size === 0) return true
    const call = this.#call
    return isIdempotentOn(candidate, call) && this.#running.every((each) => isIdempotentOn(each.candidate, call))
  }

  /** Returns the instance to try after this failure, or `undefined` if there is none or the call has ended. */
  #next(from: Candidate, error: RpcError): Candidate | undefined {
    const next = this.#nextUntried()
    const failed = { from, error, maybeCount: this.#history.maybeCount }
    if (next === undefined || !this.#options.mayFailOver(this.#call, failed, next)) return undefined
    // The first instance may only be slow, so an early second attempt counts as a hedge.
    if (unresponsiveAttemptOf(error)?.isEarly === true && !this.#options.mayHedge()) return undefined
    const ended = this.#endedError(error)
    // An attempt in flight times out by itself. It is left to do so, because the callee's final reply may be on its
    // way.
    if (this.#running.length === 0 || ended?.code === 'CANCELLED') this.#finalError = ended
    return ended === undefined ? next : undefined
  }

  /**
   * Returns the next instance to try: first from the original list, then from instances that have started since, and
   * last from the nodes whose connection failed.
   */
  #nextUntried(): Candidate | undefined {
    // A CPU-bound call can be the reason why its instances are unresponsive, so it must not block more than two of
    // them.
    const isCapped = this.#hasUnresponsive && this.#mayHaveRunOn.size > 1
    const isEligible = (candidate: Candidate): boolean =>
      !this.#tried.has(candidate.node) &&
      !this.#rejectedByVersions.has(candidate.version) &&
      (!isCapped || this.#mayHaveRunOn.has(candidate.node)) &&
      this.#mayRunOn(candidate)
    const listed = this.#candidates.find(isEligible)
    if (listed !== undefined) return listed
    this.#candidates = this.#options.listInstances(this.#call)
    const started = this.#candidates.find(isEligible)
    if (started !== undefined || this.#retryableNodes.size === 0) return started
    for (const node of this.#retryableNodes) this.#tried.delete(node)
    this.#retryableNodes.clear()
    return this.#candidates.find(isEligible)
  }

  /**
   * Returns the error for a call that was cancelled or timed out between two attempts, or `undefined` if it can
   * continue.
   */
  #endedError(last: RpcError): RpcError | undefined {
    const { service, method, deadlineAt } = this.#call
    const fields = { executed: last.executed, node: last.node, cause: last }
    if (isCancelled(this.#call))
      return new RpcError('CANCELLED', `${service}.${method} was cancelled between two attempts`, fields)
    if (this.#options.now() < deadlineAt) return undefined
    if (last.code === 'DEADLINE_EXCEEDED') return last
    return new RpcError(
      'DEADLINE_EXCEEDED',
      `the deadline passed before ${service}.${method} could be tried on another node`,
      fields,
    )
  }

  /**
   * Gives the attempts a signal of their own, so that the losing attempt can be cancelled without the caller's signal.
   */
  #becomeParallel(): void {
    if (this.#controller !== undefined) return
    const { signal } = this.#call
    this.#controller = new AbortController()
    this.#request = { ...this.#call, signal: this.#controller.signal }
    if (signal?.aborted === true) this.cancel()
    else if (this.#call.stream === true)
      signal?.addEventListener('abort', () => this.cancel()) // The signal belongs to this stream, so the listener cannot leak.
    else if (signal !== undefined) this.#options.aborts.add(signal, this)
  }

  #fail(last: RpcError): void {
    // The stack is captured later, where the caller's promise rejects.
    this.#end(withoutStack(() => this.#history.finalError(last)))
  }

  #end(error: unknown): void {
    this.#resolve(Promise.reject(error))
    this.#stop()
  }

  #stop(): void {
    this.#isSettled = true
    this.#cancelTimer?.()
    if (this.#controller !== undefined && this.#call.signal !== undefined)
      this.#options.aborts.remove(this.#call.signal, this)
    this.#cancelRunning()
  }

  #cancelRunning(): void {
    this.#controller?.abort()
    for (const { cancel } of [...this.#running]) cancel?.()
  }
}
