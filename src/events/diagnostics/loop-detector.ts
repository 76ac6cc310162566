/**
 * Detects event handlers that trigger each other in an endless loop. When a handler publishes an event, a header
 * carries the length of the causal chain so far and the time at which the chain started. A chain that grows faster than
 * any intended one is reported as an EVENT_LOOP fault. The event is still published.
 */

import type { Clock } from '../../base/clock.ts'
import { ShoalError } from '../../base/errors.ts'
import { CAUSES_HEADER } from '../../base/event-relay.ts'
import { EVENTS_SERVICE } from '../../base/names.ts'
import { type CallContext, currentCall, tryHeadersBytes } from '../../rpc/index.ts'

type Headers = Readonly<Record<string, string>>

/** A chain of `LOOP_CHAIN_LENGTH` events within `LOOP_WINDOW_MS` counts as a loop. */
const LOOP_CHAIN_LENGTH = 1_000
const LOOP_WINDOW_MS = 10_000
/** The fault is emitted once per event name, for at most this many names. */
const REPORTED_MAX = 100
/** A full table of reported names is emptied after this time, so that a new loop is reported. */
const FORGET_AFTER_MS = 3_600_000

export interface LoopDetectorParts {
  readonly clock: Pick<Clock, 'wallMs'>
  readonly onFault: (fault: ShoalError) => void
}

export class LoopDetector {
  readonly #parts: LoopDetectorParts
  readonly #reported = new Set<string>()
  #reportedAt = 0

  constructor(parts: LoopDetectorParts) {
    this.#parts = parts
  }

  /**
   * Returns the headers for an event that is being published: the user's headers, plus the chain header if the event
   * was caused by another event. Reports a fault if the chain has become a loop. `startsChain` adds the header to
   * the event of an ordinary call too.
   */
  headersFor(event: string, userHeaders: Headers | undefined, startsChain = false): Headers | undefined {
    const incoming = currentCall()
    if (
      incoming === undefined ||
      (!startsChain && incoming.service !== EVENTS_SERVICE && !isCausedByEvent(incoming.headers))
    )
      return userHeaders
    const now = this.#parts.clock.wallMs()
    const [count, since] = (incoming.headers[CAUSES_HEADER] ?? `0 ${now}`).split(' ').map(Number) as [number, number]
    // The start time may come from another node's clock, so it can lie in the future.
    const isRecent = since <= now && now - since <= LOOP_WINDOW_MS
    if (isRecent && count >= LOOP_CHAIN_LENGTH) this.#reportLoop(event, incoming)
    const headers = { ...userHeaders, [CAUSES_HEADER]: isRecent ? `${count + 1} ${since}` : `1 ${now}` }
    const hasRoom = tryHeadersBytes({ ...incoming.headers, ...headers }) !== undefined
    return hasRoom ? headers : userHeaders
  }

  #reportLoop(event: string, { service, method }: CallContext): void {
    const now = this.#parts.clock.wallMs()
    if (this.#reported.size >= REPORTED_MAX && now - this.#reportedAt >= FORGET_AFTER_MS) this.#reported.clear()
    if (this.#reported.has(event) || this.#reported.size >= REPORTED_MAX) return
    this.#reported.add(event)
    this.#reportedAt = now
    const source = service === EVENTS_SERVICE ? `a subscriber of '${method}'` : `${service}.${method}`
    const message =
      `events are triggering each other in an endless loop: ${source} published '${event}' after a chain of ${LOOP_CHAIN_LENGTH} ` +
      `events in ${LOOP_WINDOW_MS / 1_000} s; make sure that no handler publishes an event that triggers the same handler again`
    this.#parts.onFault(new ShoalError('EVENT_LOOP', message))
  }
}

/** Whether these headers belong to an event that was published, directly or indirectly, by an event handler. */
export function isCausedByEvent(headers: Headers): boolean {
  return headers[CAUSES_HEADER] !== undefined
}
