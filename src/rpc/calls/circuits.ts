/**
 * Circuit breakers. An instance that keeps failing is ejected, which means that it is tried last for a while. It is
 * never left out. Five failures in a row eject an instance, and a broken or unresponsive connection ejects all
 * instances of its node. When the ejection expires, one trial call decides whether the instance has recovered. Circuits
 * are kept by boot ID, so a restarted node starts with none.
 *
 * An instance at its concurrency limit is also tried last, but only briefly. Slow instances and failing methods are
 * avoided by `registry/view/balancer.ts`.
 */
import { isNoReplyCode } from '../../base/error-codes.js'
import type { RpcError } from '../../base/errors.js'
import type { CallRequest } from '../api/call-request.js'
import type { Candidate, CircuitTarget } from '../api/directory.js'
import type { SlotQueue } from './slot-queue.js'

/** Failures in a row that eject an instance. */
const FAILURES_MAX = 5
const EJECT_MS = 1_000
/**
 * How long a node is ejected after its connection broke. Membership probes the node immediately, and suspects it within
 * this time if its process is gone.
 */
const CONNECTION_LOST_EJECT_MS = 3_000
const EJECT_MS_MAX = 30_000
/** How long an instance at its concurrency limit is tried last. It has free slots as soon as some of its calls end. */
const AT_LIMIT_MS = 100
/**
 * The same for an instance that sheds load, which lasts longer. An answer while calls are queued ends either period.
 */
const SHEDDING_MS = 1_000
/** The most instances that are tracked. Beyond this number, the oldest circuit is dropped. */
const TRACKED_MAX = 4_096
/**
 * A circuit that is unchanged for this long is dropped. Its instance is usually gone, and any circuit slows down each
 * call.
 */
const FORGET_MS = 60_000
const SWEEP_MS = 1_000
/** Replaces the service name in the key of a circuit for a whole node. No service can have this name. */
const WHOLE_NODE = ''

/**
 * The reason of a stream cancelled by `itemTimeout`. It counts as a failure of the instance; a cancellation by the
 * reader does not.
 */
export const ITEM_TIMED_OUT: unique symbol = Symbol('item overdue')

interface Circuit {
  failures: number
  /** The instance is tried last until this time. 0 if it was never ejected. */
  ejectedUntil: number
  ejectMs: number
  /** A trial call is running. */
  isOnTrial: boolean
  touchedAt: number
}

export class Circuits {
  readonly #byInstance = new Map<string, Circuit>()
  /** Until when each instance counts as being at its concurrency limit. */
  readonly #atLimitUntil = new Map<string, number>()
  /** The slot queue, while it has queued calls. It is notified of answers and of unresponsive nodes. */
  listener: Pick<SlotQueue, 'handleAnswer' | 'handleUnresponsive'> | undefined
  /** The number of attempts that were refused with OVERLOADED. */
  refusals = 0
  /** The total number of ejections, not counting those that extend an earlier ejection. */
  ejections = 0
  /** Includes every node that has a circuit or is at its limit, so that `reorder` can skip all other nodes. */
  readonly #trackedNodes = new Set<string>()
  #sweepAt = Number.NEGATIVE_INFINITY

  /** How many instances, and whole nodes, are ejected now. */
  ejectedCount(now: number): number {
    let count = 0
    for (const circuit of this.#byInstance.values()) if (circuit.ejectedUntil > now) count++
    return count
  }

  /** True if nothing failed recently and no call is queued. Calls can then skip this class entirely. */
  get isClear(): boolean {
    return this.#byInstance.size === 0 && this.#atLimitUntil.size === 0 && this.listener === undefined
  }

  /** Records the outcome of an attempt. `error` is `undefined` if the attempt succeeded. */
  recordOutcome(request: CallRequest, target: CircuitTarget, error: RpcError | undefined, now: number): void {
    const { service } = request
    if (error?.code === 'OVERLOADED') this.refusals++
    else if (this.listener !== undefined && (error === undefined || error.executed === 'yes')) {
      this.#atLimitUntil.delete(keyOf(service, target))
      this.listener.handleAnswer(request, target.node)
    }
    if (error === undefined && this.#byInstance.size === 0) return
    if (error === undefined || !isFailure(error)) {
      const isConclusive = error?.code !== 'CANCELLED' && error?.code !== 'CLOSED' && error?.code !== 'UNAVAILABLE'
      if (!isConclusive) this.#endTrial(service, target, now)
      else for (const name of [service, WHOLE_NODE]) this.#byInstance.delete(keyOf(name, target))
      return
    }
    // If the deadline passed before anything was sent, the instance is not to blame.
    if (error.code === 'DEADLINE_EXCEEDED' && error.executed === 'no') return
    this.recordFailure(service, target, now)
  }

  /**
   * Counts a failure: the instance did not answer, lost a hedged race, or refused a call that another instance
   * accepted.
   */
  recordFailure(service: string, target: CircuitTarget, now: number): void {
    const circuit = this.#circuit(service, target, EJECT_MS, now)
    circuit.failures++
    if (circuit.failures >= FAILURES_MAX) this.#eject(circuit, now)
  }

  /** Ejects a whole node because its connection broke, was refused or is unresponsive. Its process is probably gone. */
  recordConnectionLost(target: CircuitTarget, now: number): void {
    this.listener?.handleUnresponsive(target.node)
    this.#eject(this.#circuit(WHOLE_NODE, target, CONNECTION_LOST_EJECT_MS, now), now)
  }

  /** Records that an instance refused a call because it is at its concurrency limit. */
  recordAtLimit(service: string, target: CircuitTarget, now: number, isShedding = false): void {
    this.#sweep(now)
    this.#trackedNodes.add(target.node)
    if (this.#atLimitUntil.size < TRACKED_MAX)
      this.#atLimitUntil.set(keyOf(service, target), now + (isShedding ? SHEDDING_MS : AT_LIMIT_MS))
  }

  isAtLimit(service: string, target: CircuitTarget, now: number): boolean {
    return (this.#atLimitUntil.get(keyOf(service, target)) ?? now) > now
  }

  /**
   * Moves ejected instances, and instances at their concurrency limit, to the end. If the ejection of the first
   * instance has expired, this call becomes its trial call.
   */
  reorder(
    service: string,
    candidates: readonly Candidate[],
    now: number,
    deadlineAt: number = now,
  ): readonly Candidate[] {
    if (this.isClear || candidates.length < 2) return candidates
    this.#sweep(now)
    const ejected = candidates.filter((candidate) => this.#isEjected(service, candidate, now))
    if (ejected.length === candidates.length) return candidates
    let next = 0
    // `ejected` is in the order of `candidates`, so one pass removes all of them.
    const isKept = (candidate: Candidate): boolean => {
      if (candidate !== ejected[next]) return true
      next++
      return false
    }
    const arranged = ejected.length === 0 ? candidates : candidates.filter(isKept).concat(ejected)
    if (arranged[0] !== undefined) this.#startTrial(service, arranged[0], now, deadlineAt)
    return arranged
  }

  /**
   * A fast path for the first instance of a call. Returns true if `reorder` would leave the instance first, and then
   * starts its trial if one is due.
   */
  admit(service: string, first: Candidate, now: number, deadlineAt: number): boolean {
    if (this.isClear) return true
    this.#sweep(now)
    if (this.#isEjected(service, first, now)) return false
    this.#startTrial(service, first, now, deadlineAt)
    return true
  }

  #isEjected(service: string, candidate: Candidate, now: number): boolean {
    if (!this.#trackedNodes.has(candidate.node)) return false
    return (
      this.isAtLimit(service, candidate, now) ||
      this.#circuitsOf(service, candidate).some(({ ejectedUntil }) => ejectedUntil > now)
    )
  }

  /** Makes this call the trial of the instance. It stays ejected for other calls until the trial ends. */
  #startTrial(service: string, candidate: Candidate, now: number, deadlineAt: number): void {
    for (const circuit of this.#circuitsOf(service, candidate)) {
      if (circuit.ejectedUntil === 0) continue
      // The ejection lasts until the trial's deadline, but at most 30 s: a call that runs longer shows that the
      // instance works.
      circuit.ejectedUntil = Math.max(now + circuit.ejectMs, Math.min(deadlineAt, now + EJECT_MS_MAX))
      circuit.isOnTrial = true
      circuit.touchedAt = now
    }
  }

  /** The trial call ended without showing whether the instance works, so the next call becomes the trial. */
  #endTrial(service: string, target: CircuitTarget, now: number): void {
    for (const circuit of this.#circuitsOf(service, target)) {
      if (!circuit.isOnTrial) continue
      circuit.isOnTrial = false
      circuit.ejectedUntil = now
    }
  }

  #circuitsOf(service: string, target: CircuitTarget): Circuit[] {
    const keys = [keyOf(service, target), keyOf(WHOLE_NODE, target)]
    return keys.flatMap((key) => this.#byInstance.get(key) ?? [])
  }

  /**
   * Ejects an instance, for twice as long as last time. Failures of calls that predate the current ejection are
   * ignored.
   */
  #eject(circuit: Circuit, now: number): void {
    if (circuit.ejectedUntil > now && !circuit.isOnTrial) return
    if (circuit.ejectedUntil === 0) this.ejections++
    else circuit.ejectMs = Math.min(EJECT_MS_MAX, 2 * circuit.ejectMs)
    circuit.ejectedUntil = now + circuit.ejectMs
    circuit.isOnTrial = false
  }

  #sweep(now: number): void {
    if (now < this.#sweepAt) return
    this.#sweepAt = now + SWEEP_MS
    for (const [key, { touchedAt }] of this.#byInstance) {
      if (now - touchedAt >= FORGET_MS) this.#byInstance.delete(key)
    }
    for (const [key, until] of this.#atLimitUntil) if (until <= now) this.#atLimitUntil.delete(key)
    this.#trackedNodes.clear()
    for (const key of [...this.#byInstance.keys(), ...this.#atLimitUntil.keys()]) this.#trackedNodes.add(nodeOf(key))
  }

  #circuit(service: string, target: CircuitTarget, ejectMs: number, now: number): Circuit {
    this.#sweep(now)
    this.#trackedNodes.add(target.node)
    const key = keyOf(service, target)
    const known = this.#byInstance.get(key)
    if (known !== undefined) {
      known.touchedAt = now
      return known
    }
    const oldest = this.#byInstance.keys().next().value
    if (this.#byInstance.size >= TRACKED_MAX && oldest !== undefined) this.#byInstance.delete(oldest)
    const circuit = { failures: 0, ejectedUntil: 0, ejectMs, isOnTrial: false, touchedAt: now }
    this.#byInstance.set(key, circuit)
    return circuit
  }
}

/** The instance did not answer. A stream that ran out of time after its first item counts as answered. */
function isFailure({ code, executed, cause }: RpcError): boolean {
  if (code === 'CANCELLED') return cause === ITEM_TIMED_OUT && executed === 'maybe'
  return isNoReplyCode(code) && !(code === 'DEADLINE_EXCEEDED' && executed === 'yes')
}

function nodeOf(key: string): string {
  return key.slice(key.indexOf('\0') + 1, key.lastIndexOf('\0'))
}

function keyOf(service: string, { node, bootId }: CircuitTarget): string {
  return `${service}\0${node}\0${bootId}`
}
