/**
 * Shares a node's limits for held events among consumer groups. Any group may use all of a limit. Beyond the limit is a
 * reserve, in which a group may use no more than remains free. Each further stuck group therefore takes at most half of
 * the remaining reserve, and healthy groups still find room.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { addCount } from '../../base/counters.ts'
import { RpcError, ShoalError } from '../../base/errors.ts'
import { FaultLimiter } from '../../base/faults.ts'
import { type EventMemory, LOW_MEMORY_BYTES } from '../event-memory.ts'

/** Each event takes up to 1 KB of the heap besides its data, so the reserve is small. */
const EVENTS = { limit: 100_000, reserve: 20_000 }
/** The data is outside the heap. The reserve has room for several events of the maximum size. */
const BYTES = { limit: 64 * 2 ** 20, reserve: 64 * 2 ** 20 }
/**
 * The concurrency slots for deliveries, which are half of the calls that one connection allows. A queue uses no more
 * slots than remain free, so slow handlers cannot starve other queues or ordinary calls.
 */
const IN_FLIGHT_MAX = 5_000
/** A group has one queue per event name, so it can take all of those slots. These extra slots are shared by group. */
const IN_FLIGHT_RESERVE = 500
/** With a smaller heap limit, the limits above shrink in proportion. */
const FULL_HEAP_BYTES = 768 * 2 ** 20
const EVENT_OVERHEAD_BYTES = 1_024
/** While memory is low, a queue has only this many deliveries in flight, because each one copies its event twice. */
const LOW_MEMORY_IN_FLIGHT = 64
/** A backlog is near its limit if it could not grow by this factor. */
const GROWTH_MARGIN = 1.25
const REJECTED_GROUPS_MAX = 200

type Usage = Record<'events' | 'bytes' | 'inFlight', number>

export class HeldBudget {
  readonly #total: Usage = noUsage()
  readonly #byGroup = new Map<string, Usage>()
  readonly #memory: EventMemory
  readonly #faults: FaultLimiter
  readonly #onFault: (fault: ShoalError) => void
  /** The number of calls of `publish` that each full group has caused to reject. */
  readonly rejections: Map<string, number> = new BoundedMap(REJECTED_GROUPS_MAX)

  constructor(memory: EventMemory, now: () => number, onFault: (fault: ShoalError) => void) {
    this.#memory = memory
    this.#faults = new FaultLimiter(now)
    this.#onFault = onFault
  }

  /** Whether a queue may be unable to start even one delivery. */
  get isOutOfSlots(): boolean {
    return this.#total.inFlight >= this.#scaled(IN_FLIGHT_MAX)
  }

  /** Records a change in what a group uses. A negative amount releases the resource. */
  record(group: string, resource: keyof Usage, amount: number): void {
    const usage = this.#usageOf(group)
    usage[resource] += amount
    this.#total[resource] += amount
    if (resource === 'events') this.#memory.budget.charge(this, amount * EVENT_OVERHEAD_BYTES)
    else if (resource === 'bytes') this.#memory.budget.charge(this, 0, amount)
    if (usage.events + usage.bytes + usage.inFlight === 0) this.#byGroup.delete(group)
    else this.#byGroup.set(group, usage)
  }

  eventsOf(group: string): number {
    return this.#usageOf(group).events
  }

  hasSlotFor(queue: { readonly group: string; readonly inFlight: number }): boolean {
    if (queue.inFlight >= LOW_MEMORY_IN_FLIGHT && this.#memory.isLow()) return false
    const free = this.#scaled(IN_FLIGHT_MAX) - this.#total.inFlight
    const freeReserve = IN_FLIGHT_RESERVE + Math.min(0, free)
    return queue.inFlight < free || this.#usageOf(queue.group).inFlight < freeReserve
  }

  /** Whether the group may hold one more event, of which the node stores `copies` for different groups. */
  hasCapacity(group: string, size: number, copies = 1): boolean {
    if (this.#isTooLargeForMemory(group)) return false
    const { events, bytes } = this.#usageOf(group)
    const total = this.#total
    const fitsBytes = this.#fits(BYTES, bytes + size, total.bytes + copies * size)
    // Even with a small heap, a node can hold one event of the maximum size.
    return (fitsBytes || total.events + copies === 1) && this.#fits(EVENTS, events + 1, total.events + copies)
  }

  isNearLimit(group: string): boolean {
    const { events, bytes } = this.#usageOf(group)
    const fits = (limits: typeof EVENTS, ofGroup: number, total: number): boolean =>
      this.#fits(limits, GROWTH_MARGIN * ofGroup, total + (GROWTH_MARGIN - 1) * ofGroup)
    const total = this.#total
    return this.#isTooLargeForMemory(group) || !fits(EVENTS, events, total.events) || !fits(BYTES, bytes, total.bytes)
  }

  /** Throws OVERLOADED unless all of the groups may hold the event. Skipping a group would lose the event for it. */
  assertCapacity(event: string, groups: readonly string[], size: number): void {
    const full = groups.filter((group) => !this.hasCapacity(group, size, groups.length))
    if (full.length === 0) return
    const backlogs = full.map((group) => `the group '${group}', which has ${describeUsage(this.#usageOf(group))}`)
    const problem = `this node cannot hold ${size} more bytes for ${backlogs.join(', or for ')}`
    const limit = full.some((group) => this.#isTooLargeForMemory(group))
      ? 'this process is near the memory limit of its container'
      : `all groups together have ${describeUsage(this.#total)}, and beyond ${this.#scaled(EVENTS.limit)} events or ${this.#scaled(BYTES.limit / 2 ** 20)} MiB only groups with a small backlog get more`
    const fix = 'publish more slowly, add members to the group, or retire the group as the guide to events describes'
    this.#recordRejection(event, full, fix)
    throw new RpcError('OVERLOADED', `'${event}' was not published: ${problem}; ${limit}; ${fix}`, { executed: 'no' })
  }

  /** Names the group with the largest backlog, because a healthy group can lack room only as a consequence. */
  #recordRejection(event: string, full: readonly string[], fix: string): void {
    const group = full.reduce((a, b) => (this.#usageOf(b).bytes > this.#usageOf(a).bytes ? b : a))
    addCount(this.rejections, group, 1)
    const count = this.#faults.add(group)
    const message = `the backlog of the group '${group}' is full, so no subscriber receives its events, such as '${event}' (${count} rejected since the previous report); ${fix}`
    if (count !== undefined) this.#onFault(new ShoalError('OVERLOADED', message))
  }

  #isTooLargeForMemory(group: string): boolean {
    const { events, bytes } = this.#usageOf(group)
    return bytes + events * EVENT_OVERHEAD_BYTES > LOW_MEMORY_BYTES && this.#memory.isLow()
  }

  #usageOf(group: string): Usage {
    return this.#byGroup.get(group) ?? noUsage()
  }

  #fits({ limit, reserve }: typeof EVENTS, ofGroup: number, total: number): boolean {
    return total <= this.#scaled(limit) || ofGroup <= this.#scaled(limit + reserve) - total
  }

  #scaled(limit: number): number {
    return Math.ceil(limit * Math.min(1, this.#memory.budget.heapLimitBytes / FULL_HEAP_BYTES))
  }
}

function noUsage(): Usage {
  return { events: 0, bytes: 0, inFlight: 0 }
}

function describeUsage({ events, bytes }: Usage): string {
  return `${events} unhandled events (${bytes} bytes)`
}
