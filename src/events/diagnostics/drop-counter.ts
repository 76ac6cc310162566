/** Counts events that did not reach a subscriber, and reports them in a few EVENT_LOST faults and a summary a minute. */
import { inIsolatedContext } from '../../base/async-context.ts'
import type { Clock, Timer } from '../../base/clock.ts'
import type { ShoalError } from '../../base/errors.ts'
import { createFault, FAULT_INTERVAL_MS } from '../../base/faults.ts'
import type { Missed } from '../receipt.ts'
import { NO_GROUP } from '../subscriptions/pattern-tree.ts'

type LossReason = 'not-delivered' | 'given-up'

/** The number of faults in one interval, without the summary. */
const REPORTS_MAX = 10

export class DropCounter {
  readonly #clock: Clock
  readonly #onFault: (fault: ShoalError) => void
  readonly #reported = new Set<string>()
  #suppressed: { readonly count: number; readonly reason: LossReason; readonly message: string } | undefined
  #intervalEndsAt = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  count = 0
  /** Set once the node is closed. A closed node starts no timer. */
  isClosed = false

  constructor(clock: Clock, onFault: (fault: ShoalError) => void) {
    this.#clock = clock
    this.#onFault = onFault
  }

  /** Records that a node did not accept an event and that no other group member can take over. */
  recordMissed(event: string, { node, group, why }: Missed): void {
    const who = group === undefined ? `subscribers on '${node}'` : `group '${group}' on '${node}'`
    const message = this.isClosed
      ? `this node was closed before the event '${event}' was confirmed by ${who}: ${why}`
      : `the event '${event}' did not reach ${who}: ${why}`
    this.record(JSON.stringify([node, group]), 1, message)
  }

  /** Records that an event was not sent to a subscriber whose node is dead, or to an expired group, which has no node. */
  recordAbsent(event: string, { node, group }: { readonly node?: string; readonly group: string }): void {
    const expired = `the event '${event}' did not reach group '${group}', which has had no member for over five minutes; start a member, or retire the group as the guide to events describes`
    if (node === undefined) this.record(`expired ${group}`, 1, expired)
    else this.recordMissed(event, { node, group: publicGroupName(group), why: 'the node was declared dead' })
  }

  /** Records that an event was not sent to a subscriber on this node, because the node is leaving. */
  recordWithdrawn(event: string, node: string, group: string): void {
    const why = 'the node is shutting down; subscribe with a group and retries to keep such events'
    this.recordMissed(event, { node, group: publicGroupName(group), why })
  }

  recordGap(group: string, count: number): void {
    const message = `group '${group}' had no member for a while; events lost: ${count}; start a new member before the last one stops, or subscribe with retries`
    this.record(`gap ${group}`, count, message)
  }

  /** Ends the current interval, and reports the losses that have not caused a fault yet. */
  flush(): void {
    const suppressed = this.#suppressed
    this.#clock.clearTimer(this.#timer)
    this.#suppressed = undefined
    this.#reported.clear()
    if (suppressed === undefined) return
    const message = `further events lost since the previous report: ${suppressed.count}; the latest: ${suppressed.message}`
    this.#onFault(createFault('EVENT_LOST', suppressed.reason, message))
  }

  /** Records `count` lost deliveries. Losses with the same `key` cause one fault in each interval. */
  record(key: string, count: number, message: string, reason: LossReason = 'not-delivered'): void {
    const now = this.#clock.monotonicMs()
    this.count += count
    if (now >= this.#intervalEndsAt) this.flush()
    if (this.#reported.size === 0) this.#intervalEndsAt = now + FAULT_INTERVAL_MS
    if (!this.#reported.has(key) && this.#reported.size < REPORTS_MAX) {
      this.#reported.add(key)
      this.#onFault(createFault('EVENT_LOST', reason, message))
      return
    }
    if (this.#suppressed === undefined && !this.isClosed) {
      this.#timer = inIsolatedContext(() => this.#clock.setTimeout(() => this.flush(), this.#intervalEndsAt - now))
      this.#timer.unref()
    }
    this.#suppressed = { count: count + (this.#suppressed?.count ?? 0), reason, message }
  }
}

/** Converts an internal group name to its public form, in which ungrouped subscribers have `undefined`. */
export function publicGroupName(group: string): string | undefined {
  return group === NO_GROUP ? undefined : group
}
