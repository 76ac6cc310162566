/**
 * Calls that a full service holds until it has a place. Most calls wait at their callers (`calls/place-queue.ts`); of each
 * caller one is held here, so that the places go round and none is empty while it is told. Casts wait only here: their
 * callers would not hear of a refusal.
 */
import { presentContext } from '../../base/async-context.js'
import type { Clock } from '../../base/clock.js'
import type { RpcError } from '../../base/errors.js'
import { LinkedList } from '../../base/linked-list.js'
import { Portions } from '../../base/portions.js'
import type { Load } from './capacity.js'
import type { CallableService } from './provided.js'
import type { ServedCall, Waiting } from './served-call.js'

/** Casts that wait at one service; more are dropped. */
const CASTS_MAX = 10_000
/** A call goes back to its caller after this long: another instance may have a place by then, or this one may be draining. */
const HELD_MS = 1_000
/** Calls tried in a row whose callers have their share of the places: those behind them may be of other callers. */
const TRIED_IN_VAIN_MAX = 16

export interface HeldCallsOptions {
  readonly serve: (call: ServedCall) => void
  readonly now: () => number
  readonly clock: Pick<Clock, 'setImmediate'>
  /** The calls of all services. */
  readonly load: Load
}

export class HeldCalls {
  readonly #options: HeldCallsOptions
  readonly #lines = new Map<CallableService, LinkedList<ServedCall>>()
  readonly #portions: Portions

  constructor(options: HeldCallsOptions) {
    this.#options = options
    this.#portions = new Portions(options.clock)
  }

  /** Holds a call that was refused for want of a place. False if it may not wait here. */
  tryHold(service: CallableService, call: ServedCall, refusal: RpcError): boolean {
    if (refusal.code !== 'OVERLOADED') return false
    const line = this.#lines.get(service) ?? new LinkedList<ServedCall>()
    const places = call.places?.at(service.load)
    const mayWait = call.cast ? line.size < CASTS_MAX : call.mayWait && places?.isWaiting === false
    if (!mayWait || places === undefined) return false
    // Early enough for the refusal to arrive: the caller then knows that the call has not run.
    const now = this.#options.now()
    if (!call.cast) call.deadlineAt = now + Math.min(HELD_MS, (call.endsAt - now) * 0.75)
    if (!call.cast) places.isWaiting = true
    call.state = 'waiting'
    call.waiting = { service, refusal, inContext: presentContext(), listed: line.add(call) }
    // What waits until the service is idle waits for this call too.
    for (const load of [service.load, this.#options.load]) load.hold()
    if (line.size === 1) this.#begin(service, line)
    return true
  }

  /** It has waited for too long, or was ended. */
  refuse(call: ServedCall): void {
    this.#leave(call, ({ service, refusal }) => {
      service.tally.addRefusal(refusal)
      call.settle({ ok: false, error: refusal })
    })
  }

  #start(call: ServedCall): void {
    this.#leave(call, ({ inContext }) => {
      call.deadlineAt = call.endsAt
      call.lookedAt = undefined
      inContext(() => this.#options.serve(call))
    })
  }

  #leave(call: ServedCall, goOn: (waiting: Waiting) => void): void {
    const { waiting } = call
    if (waiting === undefined) return
    const { service, listed } = waiting
    const line = this.#lines.get(service)
    call.waiting = undefined
    call.state = 'arrived'
    line?.remove(listed)
    if (!call.cast && call.places !== undefined) call.places.at(service.load).isWaiting = false
    if (line?.size === 0) {
      this.#lines.delete(service)
      service.load.onFree = undefined
    }
    goOn(waiting)
    for (const load of [service.load, this.#options.load]) load.letGo()
  }

  /** From now on a free place starts the first call of the line, and then the next, until none is free or none waits. */
  #begin(service: CallableService, line: LinkedList<ServedCall>): void {
    this.#lines.set(service, line)
    const { load, maxInFlight } = service
    let isDue = false
    let triedInVain = 0
    const startFirst = (): void => {
      const { first, size } = line
      load.promised = 0
      if (first !== undefined && load.count < maxInFlight) this.#start(first.value)
      triedInVain = line.size < size ? 0 : triedInVain + 1
      isDue = line.size > 0 && load.count < maxInFlight && triedInVain < TRIED_IN_VAIN_MAX
      if (isDue) goOn()
    }
    const goOn = (): void => {
      load.promised = line.size
      // Not at once: the answer of the call that has ended goes first.
      queueMicrotask(() => this.#portions.run(startFirst))
    }
    load.onFree = () => {
      if (isDue) return
      isDue = true
      triedInVain = 0
      goOn()
    }
  }
}
