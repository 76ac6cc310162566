/**
 * The publisher's side of sharing a busy group. When all members have refused an event, the publisher calls `awaitTurn`
 * on the members that are at their concurrency limit. A member replies when it has reserved a slot for this publisher
 * (see `fair-slots.ts`). The call carries no event, so the events stay free to go to any other member meanwhile.
 */

import { inIsolatedContext } from '../../base/async-context.ts'
import { EVENTS_SERVICE } from '../../base/names.ts'
import type { Rpc } from '../../rpc/index.ts'
import { NO_TIMEOUT_MS, type StoredEvent } from '../delivery.ts'

type Headers = StoredEvent['headers']

/** A queue of events that wait for a member of their group. */
interface WaitingQueue {
  readonly event: string
  readonly group: string
}

/** The maximum number of queues that wait for a turn. Further queues only offer their events again every second. */
const QUEUES_MAX = 100
/** The maximum number of members at which one queue waits. */
const MEMBERS_MAX = 16

export class TurnRequests {
  readonly #rpc: Pick<Rpc, 'calls'>
  /** The nodes at which each queue is waiting. */
  readonly #pending = new Map<WaitingQueue, Set<string>>()

  constructor(rpc: Pick<Rpc, 'calls'>) {
    this.#rpc = rpc
  }

  /**
   * Asks `node` for a turn, unless the queue is waiting there already. The call carries the headers of the refused event
   * for the member's `authorize` hook. `takeTurn` returns whether it sent an event.
   */
  request(queue: WaitingQueue, node: string, headers: Headers, takeTurn: () => boolean): void {
    if (!this.#pending.has(queue) && this.#pending.size >= QUEUES_MAX) return
    const nodes = this.#pending.get(queue) ?? new Set()
    if (nodes.has(node) || nodes.size >= MEMBERS_MAX) return
    this.#pending.set(queue, nodes.add(node))
    void this.#call('awaitTurn', queue, node, headers).then((isGranted) => {
      if (this.#pending.get(queue) !== nodes) return // The request was released.
      nodes.delete(node)
      if (nodes.size === 0) this.#pending.delete(queue)
      if (isGranted === true && !takeTurn()) void this.#call('releaseTurn', queue, node)
    })
  }

  /** Ends the requests of a queue that has no more waiting events. */
  release(queue: WaitingQueue): void {
    const nodes = this.#pending.get(queue)
    if (nodes === undefined) return
    this.#pending.delete(queue)
    for (const node of nodes) void this.#call('releaseTurn', queue, node)
  }

  /** Never rejects. A failure only means that the queue offers its events again a second later. */
  #call(
    method: 'awaitTurn' | 'releaseTurn',
    { event, group }: WaitingQueue,
    node: string,
    headers?: Headers,
  ): Promise<unknown> {
    const options = { nodes: [node], headers, timeout: method === 'awaitTurn' ? NO_TIMEOUT_MS : undefined }
    return inIsolatedContext(() => this.#rpc.calls.callCb(EVENTS_SERVICE, method, [event, group], options)).catch(
      () => false,
    )
  }
}
