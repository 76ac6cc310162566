/**
 * Counts events that did not reach a subscriber and reports them as EVENT_LOST faults. Faults are limited to one per
 * minute for each node and group.
 */

import type { ShoalError } from '../base/errors.js'
import { createFault } from '../base/faults.js'
import { NO_GROUP } from './pattern-tree.js'
import type { Missed } from './receipt.js'

export interface DropCounterParts {
  readonly now: () => number
  readonly onFault: (fault: ShoalError) => void
}

const REPORT_INTERVAL_MS = 60_000
const REPORTS_MAX = 1_000

interface Report {
  readonly at: number
  /** The number of events that were lost since that report without causing a fault. */
  suppressed: number
}

export class DropCounter {
  readonly #parts: DropCounterParts
  readonly #reports = new Map<string, Report>()
  count = 0
  /** Set once the node is closed. Earlier faults do not suppress the faults for the losses that closing causes. */
  isClosed = false

  constructor(parts: DropCounterParts) {
    this.#parts = parts
  }

  /** Records that a node did not accept an event and that no other group member can take over. */
  recordMissed(event: string, { node, group, why }: Missed): void {
    const who = group === undefined ? `subscribers on '${node}'` : `group '${group}' on '${node}'`
    const message = this.isClosed
      ? `this node was closed before the event '${event}' was confirmed by ${who}: ${why}`
      : `the event '${event}' did not reach ${who}: ${why}`
    this.#report('not-delivered', JSON.stringify([node, group, this.isClosed]), 1, message)
  }

  /** Records the deliveries that were still queued for unresponsive nodes when this node closed. */
  recordDiscarded(count: number): void {
    const message = `this node was closed while events were queued for unresponsive nodes; events lost: ${count}`
    if (count > 0) this.#report('not-delivered', 'discarded', count, message)
  }

  /** Records the failed deliveries of an event that was published on a closed node. */
  recordPublishedAfterClose(event: string, count: number): void {
    const message = `the event '${event}' was published after this node was closed, and is lost; stop the code that publishes it before you close the node`
    this.#report('not-delivered', 'published-after-close', count, message)
  }

  /** Records that this node gave up events that it held for a group, or for all groups if `group` is undefined. */
  recordGivenUp(count: number, group: string | undefined, message: string): void {
    this.#report('given-up', JSON.stringify([group]), count, message)
  }

  #report(reason: 'not-delivered' | 'given-up', key: string, count: number, message: string): void {
    this.count += count
    const now = this.#parts.now()
    const previous = this.#reports.get(key)
    if (previous !== undefined && now - previous.at < REPORT_INTERVAL_MS) {
      previous.suppressed += count
      return
    }
    if (this.#reports.size >= REPORTS_MAX) this.#reports.clear()
    this.#reports.set(key, { at: now, suppressed: 0 })
    const more =
      previous === undefined || previous.suppressed === 0
        ? ''
        : `; ${previous.suppressed} more were lost since the previous report`
    this.#parts.onFault(createFault('EVENT_LOST', reason, message + more))
  }
}

/** Converts an internal group name to its public form, in which ungrouped subscribers have `undefined`. */
export function publicGroupName(group: string): string | undefined {
  return group === NO_GROUP ? undefined : group
}
