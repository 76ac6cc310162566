/**
 * Delivers an event at most once to a node that `publisher.ts` has chosen. The event waits in `backlogs.ts` if the node
 * is unresponsive, and fails over to another member of its group if the node refuses it.
 */
import type { Clock } from '../base/clock.js'
import { Deadlines } from '../base/deadlines.js'
import { messageOf } from '../base/names.js'
import { within } from '../base/promises.js'
import type { Rpc } from '../rpc/index.js'
import { Backlogs, type QueuedEvent } from './backlogs/backlogs.js'
import { UnresponsiveNodes } from './backlogs/unresponsive-nodes.js'
import {
  type DeliveryOutcome,
  deliver,
  type PublishedEvent,
  restoreEvent,
  type StoredEvent,
  type Target,
} from './delivery.js'
import { type DropCounter, publicGroupName } from './diagnostics/drop-counter.js'
import type { EventMemory } from './event-memory.js'
import { DEFAULT_TIMEOUT_MS } from './event-options.js'
import { chooseMember, type MemberChoiceParts } from './groups/group-member.js'
import { type Missed, ReceiptBuilder } from './receipt.js'
import { NO_GROUP } from './subscriptions/pattern-tree.js'
import type { SubscriptionIndex } from './subscriptions/subscription-index.js'

interface SenderParts extends MemberChoiceParts {
  readonly rpc: Pick<Rpc, 'callCb' | 'codec'>
  readonly clock: Clock
  readonly index: SubscriptionIndex
  readonly drops: DropCounter
  readonly memory: EventMemory
  /** Whether local handlers get the published object itself. */
  readonly isByReference: boolean
  readonly hasLeft: (node: string) => boolean
  readonly isClosed: () => boolean
  /** Returns the encoded copy of the event, and creates it on first use. Throws if the data is not serializable. */
  readonly store: (published: PublishedEvent) => StoredEvent
}

/** An event that was queued for this long has waited for a stalled node, and not for one in an orderly deploy. */
const OVERDUE_MS = 1_000
/** Approximate memory of a pending delivery and its `publish`, without the event's data. */
const DELIVERY_BYTES = 6_144
/** How often the first waiting event is offered to a node that has no memory for it. */
const OFFER_MS = 100
const UNANSWERED = 'it has not answered yet'
/** The reason in the receipt and the fault for an event that could not be queued. */
export const BACKLOG_FULL = 'OVERLOADED: the node is unresponsive or too slow, and the queue of its events is full'

export class Sender {
  readonly backlogs: Backlogs
  readonly #parts: SenderParts
  readonly #unresponsive: UnresponsiveNodes
  /** The queued deliveries of one event to many nodes share one decoded copy while any of them is in flight. */
  readonly #restored = new WeakMap<StoredEvent, WeakRef<PublishedEvent>>()
  /** For each node and group, the end of the line of events that wait for that node to have memory. */
  readonly #lines = new Map<string, Promise<unknown>>()

  constructor(parts: SenderParts) {
    const { clock, memory } = parts
    this.#parts = parts
    this.#unresponsive = new UnresponsiveNodes(clock, memory)
    this.backlogs = new Backlogs(clock, new Deadlines(clock.monotonicMs, clock), memory, (queued, isEvicted) =>
      queued.stored.inContext(() => this.#sendQueued(queued, isEvicted)),
    )
  }

  /** Ends the waits for replies, because the node has closed. */
  stopWaiting(): void {
    this.#unresponsive.close()
  }

  /** Sends the event to one node. Never rejects, because other subscribers may have received the event. */
  async send(builder: ReceiptBuilder, published: PublishedEvent, to: Target): Promise<void> {
    const { node } = to
    try {
      if (this.#mustQueue(node)) return await this.#enqueue(builder, published, to)
      const reply = deliver(this.#parts.rpc, published, to)
      const outcome = await this.#unresponsive.wait(node, reply, builder.dataBytes + DELIVERY_BYTES)
      if (outcome !== undefined) return this.#settle(builder, published, to, outcome)
      builder.missed.push(...unanswered(to))
      void reply
        .then((late) => this.#settle(builder, published, to, late))
        .catch((error: unknown) => builder.unsent.push({ ...to, error }))
        .then(() => this.reportUnsent(builder, published.event))
    } catch (error) {
      builder.unsent.push({ ...to, error })
    }
  }

  /** Returns the event as it was published, for a failover to `node`. */
  #asPublished({ snapshot }: ReceiptBuilder, published: PublishedEvent, node: string): PublishedEvent {
    const getsOriginal = this.#parts.isByReference && node === this.#parts.node
    return snapshot === undefined || getsOriginal ? published : { ...published, data: snapshot() }
  }

  /** Reports the deliveries that could not be sent as lost, when it is too late for `publish` to reject. */
  reportUnsent(builder: ReceiptBuilder, event: string): void {
    for (const { node, groups, error } of builder.unsent.splice(0)) {
      for (const group of groups) {
        const missed = { node, group: publicGroupName(group), why: messageOf(error, 'its data cannot be sent') }
        builder.missed.push(missed)
        if (!builder.isAfterClose) this.#parts.drops.recordMissed(event, missed)
      }
    }
  }

  /** Events for this node itself are never queued, because with `local: 'reference'` their data need not be serializable. */
  #mustQueue(node: string): boolean {
    const isStalled = this.#unresponsive.has(node) || this.backlogs.isStalled(node)
    if (!isStalled && !this.#unresponsive.isAtLimit(node) && !this.backlogs.mustKeepOrder(node)) return false
    return node !== this.#parts.node && !this.#parts.isClosed()
  }

  /** If the node's queue is full, the event counts as refused there: it goes to another member of its group, or is lost. */
  async #enqueue(builder: ReceiptBuilder, published: PublishedEvent, to: Target): Promise<void> {
    const canFailOver = to.groups.every((group) =>
      this.#untriedMembers(published.event, group, to).some((member) => !this.#unresponsive.has(member)),
    )
    const queued = { stored: this.#parts.store(published), to, queuedAt: this.#parts.clock.monotonicMs(), canFailOver }
    if (!this.backlogs.tryAdd(queued, this.#unresponsive.has(to.node), this.#unresponsive.repliedAt(to.node)))
      return this.#settle(builder, published, to, notSent(to, BACKLOG_FULL))
    const delivery = this.backlogs.waitFor(queued, builder.deadlineAt)
    if (delivery === undefined) builder.missed.push(...unanswered(to))
    else builder.waits.push(recordDelivery(builder, to, delivery))
  }

  /** Returns the nodes to which the event can fail over for the group. */
  #untriedMembers(event: string, group: string, { node, refusedBy = [] }: Target): readonly string[] {
    const members = group === NO_GROUP ? [] : (this.#parts.index.match(event).get(group)?.nodes ?? [])
    return members.filter((member) => member !== node && !refusedBy.includes(member))
  }

  /** `publish` may have resolved already, so a failure is reported only as a lost event. */
  async #sendQueued({ stored, to, queuedAt }: QueuedEvent, isEvicted: boolean): Promise<DeliveryOutcome | undefined> {
    const { rpc, clock } = this.#parts
    const { event, timeout = DEFAULT_TIMEOUT_MS } = stored
    const builder = new ReceiptBuilder()
    try {
      const published = this.#restore(stored, to)
      const leftMs = queuedAt + timeout - clock.monotonicMs()
      let outcome = notSent(to, `DEADLINE_EXCEEDED: the node did not accept the event within ${timeout} ms`)
      if (isEvicted) outcome = notSent(to, BACKLOG_FULL)
      else if (leftMs > 0) {
        const reply = deliver(rpc, { ...published, timeout: Math.min(leftMs, timeout) }, to)
        outcome = (await this.#unresponsive.wait(to.node, reply)) ?? (await reply)
      }
      builder.isOverdue = clock.monotonicMs() - queuedAt >= OVERDUE_MS
      void this.#settle(builder, published, to, outcome).then(() => this.reportUnsent(builder, event))
      return outcome
    } catch (error) {
      builder.unsent.push({ ...to, error })
      this.reportUnsent(builder, event)
      return undefined
    }
  }

  /** The copy for a group is not shared, because it can fail over to a handler that gets it by reference. */
  #restore(stored: StoredEvent, { groups }: Target): PublishedEvent {
    const { codec } = this.#parts.rpc
    if (groups.some((group) => group !== NO_GROUP)) return restoreEvent(codec, stored)
    const published = this.#restored.get(stored)?.deref() ?? restoreEvent(codec, stored)
    this.#restored.set(stored, new WeakRef(published))
    return published
  }

  /** A queued event has no deadline here, because its `publish` does not wait for it. */
  #mayWaitForMemory({ deadlineAt }: ReceiptBuilder, node: string): boolean {
    return Number.isFinite(deadlineAt) && this.#parts.memory.budget.admits(`the events that wait for '${node}'`)
  }

  /** Lets `publish` wait, up to its timeout, for a node whose handlers hold too much memory. */
  async #sendWhenRoom(
    builder: ReceiptBuilder,
    published: PublishedEvent,
    to: Target,
    refusal: DeliveryOutcome,
  ): Promise<void> {
    const { rpc, clock, memory, isClosed, store } = this.#parts
    const [key, account] = [`${to.node} ${to.groups}`, `the events that wait for '${to.node}'`]
    const stored = store(published)
    const release = memory.budget.hold(account, [published.data, stored.bytes])
    memory.budget.charge(account, DELIVERY_BYTES)
    const leftMs = (): number => Math.ceil(builder.deadlineAt - clock.monotonicMs())
    const previous = this.#lines.get(key)
    const offer = async (): Promise<DeliveryOutcome> => {
      let outcome: DeliveryOutcome = { ...refusal, refused: to.groups }
      if (previous !== undefined) await within(previous, leftMs(), clock)
      for (let pauses = previous === undefined; outcome.isFull && leftMs() > OFFER_MS && !isClosed(); pauses = true) {
        if (pauses) await new Promise<void>((resolve) => void clock.setTimeout(resolve, OFFER_MS))
        outcome = await deliver(rpc, { ...this.#restore(stored, to), timeout: Math.max(1, leftMs()) }, to)
      }
      return outcome
    }
    const offered = offer()
    const ended = offered.catch(() => {})
    this.#lines.set(key, ended)
    await ended
    if (this.#lines.get(key) === ended) this.#lines.delete(key)
    release()
    memory.budget.charge(account, -DELIVERY_BYTES)
    await this.#settle(builder, published, to, { ...(await offered), isFull: false })
  }

  /** Records a node's outcome in the receipt, and fails over to another member for each group that refused. */
  async #settle(
    builder: ReceiptBuilder,
    published: PublishedEvent,
    to: Target,
    outcome: DeliveryOutcome,
  ): Promise<void> {
    const { node, groups, refusedBy = [] } = to
    const { accepted, refused, failed, reason: why, code } = outcome
    const hasCallFailed = code !== undefined && code !== 'DEADLINE_EXCEEDED'
    const hasGone =
      code === 'DRAINING' || (hasCallFailed && (this.#parts.index.hasWithdrawn(node) || this.#parts.hasLeft(node)))
    const { event } = published
    if (outcome.hasReplied) {
      this.#unresponsive.handleReply(node)
      this.backlogs.handleReply(node)
    }
    builder.accept(
      accepted,
      groups.filter((group) => !refused.includes(group) && !failed.includes(group)),
    )
    const miss = (group: string): void => {
      const missed: Missed = { node, group: publicGroupName(group), why }
      builder.missed.push(missed)
      if (builder.isAfterClose) return
      // An ungrouped subscriber that is shutting down has unsubscribed, so it loses only overdue events.
      if (group !== NO_GROUP || builder.isOverdue || !hasGone) this.#parts.drops.recordMissed(event, missed)
    }
    failed.forEach(miss)
    const isUnheard = accepted === 0 && failed.length === 0 && groups.includes(NO_GROUP) && !refused.includes(NO_GROUP)
    if (isUnheard && builder.isOverdue) miss(NO_GROUP)
    if (refused.length === 0) return
    const tried = [...refusedBy, node]
    const failovers = refused.map((group) => {
      const next = chooseMember(this.#parts, this.#untriedMembers(event, group, to), published.localFirst)
      if (next === undefined && outcome.isFull === true && this.#mayWaitForMemory(builder, node))
        return this.#sendWhenRoom(builder, published, { ...to, groups: [group] }, outcome)
      if (next === undefined) return miss(group)
      const target = { node: next, groups: [group], refusedBy: tried }
      return this.send(builder, this.#asPublished(builder, published, next), target)
    })
    await Promise.all(failovers)
  }
}

/** Records a queued delivery for which `publish` waits. `#sendQueued` fails it over and reports its loss. */
async function recordDelivery(
  builder: ReceiptBuilder,
  to: Target,
  delivery: Promise<DeliveryOutcome | undefined>,
): Promise<void> {
  const { accepted, refused, failed, reason: why } = (await delivery) ?? notSent(to, UNANSWERED)
  const missed = [...refused, ...failed]
  const groups = to.groups.filter((group) => !missed.includes(group))
  builder.accept(accepted, groups)
  for (const group of missed) builder.missed.push({ node: to.node, group: publicGroupName(group), why })
}

function unanswered({ node, groups }: Target): Missed[] {
  return groups.map((group) => ({ node, group: publicGroupName(group), why: UNANSWERED }))
}

/** The outcome for an event that never left this node. */
function notSent({ groups }: Target, why: string): DeliveryOutcome {
  return { accepted: 0, refused: groups, failed: [], reason: why, hasReplied: false }
}
