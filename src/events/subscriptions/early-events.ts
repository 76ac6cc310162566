/**
 * A node that has just started may not know a group yet, above all if it is a restarted seed that waits for the other
 * nodes to return. It therefore keeps its first events for the groups with `retries` that it discovers in its first 30 s.
 * A group that subscribed after an event gets no replay, because it may have loaded the event's result from a database.
 */
import { inIsolatedContext } from '../../base/async-context.ts'
import type { Timer } from '../../base/clock.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import type { StoredEvent } from '../delivery.ts'
import type { ReplayParts } from './late-subscribers.ts'

const STARTING_MS = 30_000
/** The memory for all kept events, and the approximate memory of one without its data and headers. */
const BYTES_MAX = 16 * 2 ** 20
const OVERHEAD_BYTES = 2_048
/** The async context of `publish` can retain a whole request, and its size is unknown. */
const CONTEXT_BYTES = 2 ** 19
const SUBSCRIBED_LATER =
  "the group subscribed after the event; to hold events for it, name it in 'groups' of the event's contract"

export interface EarlyEvent {
  readonly stored: StoredEvent
  readonly heapBytes: number
  /** The wall time of `publish`. */
  readonly publishedAt: number
  /** Whether `publish` knew any subscriber. */
  readonly hadTargets: boolean
  /** A group that has missed the event can still get it, if an older member of the group is discovered. */
  readonly groups: Map<string, 'addressed' | 'missed'>
}

export class EarlyEvents {
  readonly #parts: ReplayParts
  readonly #endsAt: number
  /** By event name. */
  readonly #kept = new Map<string, EarlyEvent[]>()
  #bytes = 0
  #timer: Timer | undefined

  constructor(parts: ReplayParts) {
    this.#parts = parts
    this.#endsAt = parts.clock.monotonicMs() + STARTING_MS
  }

  /** Copies an event before it is sent, if it can be kept. Unserializable data is an error only for a known subscriber. */
  tryCopy(store: () => StoredEvent, targets: Iterable<string>): EarlyEvent | undefined {
    const stored = this.#bytes < BYTES_MAX && this.#isStarting() ? tryOrUndefined(store) : undefined
    if (stored === undefined) return undefined
    const heapBytes = stored.inContext === inIsolatedContext ? OVERHEAD_BYTES : CONTEXT_BYTES
    this.#bytes += stored.size + heapBytes
    const groups: EarlyEvent['groups'] = new Map(Array.from(targets, (group) => [group, 'addressed']))
    return { stored, heapBytes, publishedAt: this.#parts.clock.wallMs(), hadTargets: groups.size > 0, groups }
  }

  /** Keeps a copy once its event has been sent, because no subscriber may get an event that `publish` has refused. */
  add(early: EarlyEvent): void {
    const { clock, budget } = this.#parts
    const { event } = early.stored
    if (!this.#isStarting()) return
    if (this.#timer === undefined) {
      this.#timer = inIsolatedContext(() => clock.setTimeout(() => this.close(), this.#endsAt - clock.monotonicMs()))
      this.#timer.unref()
    }
    this.#kept.getOrInsert(event, []).push(early)
    budget.charge(this, early.heapBytes, early.stored.size)
    this.#offer(event, [early])
  }

  /** Called when a subscription list has changed. */
  handleChange(): void {
    if (this.#isStarting()) for (const [event, kept] of this.#kept) this.#offer(event, kept)
  }

  close(): void {
    const { clock, budget } = this.#parts
    clock.clearTimer(this.#timer)
    for (const { stored, heapBytes } of [...this.#kept.values()].flat()) budget.charge(this, -heapBytes, -stored.size)
    this.#kept.clear()
  }

  #isStarting(): boolean {
    const { clock, drops, isOpen } = this.#parts
    return clock.monotonicMs() < this.#endsAt && isOpen() && !drops.isClosed
  }

  #offer(event: string, kept: readonly EarlyEvent[]): void {
    const { index, drops, send } = this.#parts
    for (const [group, { nodes, retries }] of index.match(event)) {
      const [node] = nodes
      if (node === undefined || retries === 0) continue
      const subscribedAt = index.earliestAnnouncement(nodes)
      for (const { stored, publishedAt, hadTargets, groups } of kept) {
        const state = groups.get(group)
        if (state !== 'addressed' && subscribedAt < publishedAt) {
          groups.set(group, 'addressed')
          send(stored, node, group, retries)
        } else if (state === undefined && !hadTargets) {
          groups.set(group, 'missed')
          drops.recordMissed(event, { node, group, why: SUBSCRIBED_LATER })
        }
      }
    }
  }
}
