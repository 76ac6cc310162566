/** The receipt of a published event, which lists who accepted the event and who missed it. */
import type { Target } from './delivery.ts'
import { NO_GROUP } from './subscriptions/pattern-tree.ts'

/**
 * What `publish` resolves with when you pass `receipt: true`. A receipt shows who accepted the event. Only with
 * `handled` does it also show that handlers succeeded.
 */
export interface Receipt {
  /** The ID of the event, which handlers see as `delivery.id`. */
  readonly id: string
  /** The number of subscribers that accepted the event. A group counts as one subscriber. */
  readonly taken: number
  /** The groups that accepted the event, and the groups for which this node now holds it. */
  readonly groups: readonly string[]
  /** The subscribers that had not accepted the event when `publish` resolved. */
  readonly missed: readonly Missed[]
}

/** A subscriber that rejected an event, could not be reached, or has not responded yet. */
export interface Missed {
  /** The name of the subscriber's node. */
  readonly node: string
  /** Undefined for subscribers without a group. */
  readonly group: string | undefined
  /** The reason, for people to read. The wording may change between versions. */
  readonly why: string
}

/** Collects the replies of the target nodes as they arrive. */
export class ReceiptBuilder {
  taken = 0
  readonly missed: Missed[] = []
  /** The deliveries that failed on this node, for example because the data cannot be serialized. */
  readonly unsent: (Target & { readonly error: unknown })[] = []
  readonly #groups: string[] = []
  /** Whether the node was closed before the event was published. All misses of such an event are reported together. */
  isAfterClose = false
  /** Whether the event was queued for so long that it is lost even if its subscriber has unsubscribed since. */
  isOverdue = false
  /** The waits for slow nodes. Each has recorded its outcome when it resolves, and none rejects. */
  readonly waits: Promise<void>[] = []
  /** The time at which those waits end at the latest. */
  deadlineAt = 0

  /** Whether any subscriber has received the event or may still receive it. */
  get mayBeReceived(): boolean {
    return this.taken > 0 || this.missed.length > 0 || this.waits.length > 0
  }

  /** Records that `count` subscribers accepted the event, including one member of each of these groups. */
  accept(count: number, groups: readonly string[]): void {
    this.taken += count
    for (const group of groups) if (group !== NO_GROUP) this.#groups.push(group)
  }

  /** Returns a snapshot, because late replies from unresponsive nodes may still change the builder. */
  build(id: string): Receipt {
    return { id, taken: this.taken, groups: [...this.#groups], missed: [...this.missed] }
  }
}
