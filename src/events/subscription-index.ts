/**
 * A publisher's index of the subscriptions in the cluster. It is built from the lists that nodes announce in the
 * registry, and answers which nodes and groups should receive an event. It does no I/O. `group-member.ts` chooses the
 * member within a group.
 */
import { BoundedMap } from '../base/bounded-map.js'
import type { Instance, RegistryEvent } from '../registry/index.js'
import { type AnnouncedSubscription, EVENTS_SERVICE, keyOf, parseSubscriptions } from './announcement.js'
import { PatternTree } from './pattern-tree.js'
import type { SubscriptionHint } from './subscription-hint.js'

interface NodeSubscription extends AnnouncedSubscription {
  readonly node: string
}

/** The nodes of one consumer group, or the nodes with ungrouped subscribers, that match an event. */
export interface GroupTargets {
  readonly nodes: readonly string[]
  /** If this is above 0, the publisher keeps the event until a member of the group has handled it. */
  readonly retries: number
}

/**
 * A group with `retries` that a node has stopped announcing. It is remembered because its members may be restarting.
 */
interface DepartedGroup extends AnnouncedSubscription {
  readonly expiresAt: number
}

/** How long events are kept for a group that has no members. */
export const EMPTY_GROUP_RETENTION_MS = 300_000
const DEPARTED_GROUPS_MAX = 10_000
const TIMED_OUT_NODES_MAX = 100
const WITHDRAWN_NODES_MAX = 1_000

export class SubscriptionIndex {
  readonly #now: () => number
  readonly #tree = new PatternTree<NodeSubscription>()
  readonly #nodes = new Map<string, ReadonlyMap<string, NodeSubscription>>()
  readonly #versions = new Map<string, number>()
  /** Nodes whose subscription lists were still being fetched when this node first published. */
  readonly #initiallyPending = new Set<string>()
  /** Nodes whose latest list did not arrive in time. Publishing does not wait for them again. */
  readonly #timedOut = new Set<string>()
  /** Nodes whose last list was empty, oldest first. They stay here after they have left. */
  readonly #withdrawn = new BoundedMap<string, true>(WITHDRAWN_NODES_MAX)
  readonly #departed = new Map<string, DepartedGroup>()
  readonly #departedTree = new PatternTree<DepartedGroup>()
  #onChange: (() => void)[] = []
  /** The number of invalid entries that were skipped in announced lists. */
  malformed = 0

  /** `now` returns monotonic time in ms. */
  constructor(instances: readonly Instance[], now: () => number) {
    this.#now = now
    for (const instance of instances) this.handle({ type: 'up', instance })
  }

  /** Called before the first event is published. Makes `isBehind` report the lists that are still being fetched. */
  expectPendingLists(instances: readonly Instance[]): void {
    for (const { node, metaPending } of instances) if (metaPending) this.#initiallyPending.add(node)
  }

  /** False for nodes of the earliest version with events. They announce no version, and reply before a handler has run. */
  confirmsHandling(node: string): boolean {
    return this.#versions.get(node) !== 0
  }

  /** Whether the node has announced the end of all its subscriptions. A node that crashes does not do that. */
  hasWithdrawn(node: string): boolean {
    return this.#withdrawn.has(node)
  }

  handle({ type, instance }: RegistryEvent): void {
    const { node, service, meta, metaPending } = instance
    if (service !== EVENTS_SERVICE) return
    // While a list is being fetched, `meta` is the newest list that has arrived. A stale entry is harmless, because the
    // receiving node matches each event against its current subscribers.
    const isNewer = typeof meta['version'] === 'number' && meta['version'] > (this.#versions.get(node) ?? 0)
    if (metaPending && type !== 'down' && !isNewer) return
    const { subscriptions, malformed, version } = parseSubscriptions(meta)
    this.#replace(node, type === 'down' ? [] : subscriptions)
    if (type === 'down') this.#versions.delete(node)
    else {
      this.#versions.set(node, version)
      this.malformed += malformed
    }
    this.#initiallyPending.delete(node)
    this.#timedOut.delete(node)
    if (!metaPending && subscriptions.length === 0 && malformed === 0) this.#withdrawn.set(node, true)
    else this.#withdrawn.delete(node)
    for (const notify of this.#onChange.splice(0)) notify()
  }

  /**
   * Returns the nodes whose subscriptions match the event, by group. A group that is temporarily empty has no nodes.
   */
  match(event: string): Map<string, GroupTargets> {
    const targets = new Map<string, GroupTargets>()
    for (const [group, subscriptions] of this.#tree.find(event)) {
      const nodes = [...new Set(subscriptions.map(({ node }) => node))]
      targets.set(group, { nodes, retries: maxRetries(subscriptions) })
    }
    if (this.#departed.size === 0) return targets
    const now = this.#now()
    for (const [group, departed] of this.#departedTree.find(event)) {
      const recent = departed.filter(({ expiresAt }) => expiresAt > now)
      if (!targets.has(group) && recent.length > 0) targets.set(group, { nodes: [], retries: maxRetries(recent) })
    }
    return targets
  }

  /** Yields the current subscriptions of all nodes. */
  *subscriptions(): Iterable<NodeSubscription> {
    for (const list of this.#nodes.values()) yield* list.values()
  }

  /** Whether an initial list is still missing, or the list that the hint names has not arrived in that version yet. */
  isBehind(hint: SubscriptionHint | undefined): boolean {
    if (this.#initiallyPending.size > 0) return true
    return hint !== undefined && (this.#versions.get(hint.node) ?? 0) < hint.version && !this.#timedOut.has(hint.node)
  }

  /** Whether the hint names a known subscriber, and a newer list than this index has. */
  hasOlderList(hint: SubscriptionHint | undefined): boolean {
    return hint !== undefined && (this.#versions.get(hint.node) ?? hint.version) < hint.version
  }

  /** Stops waiting for the lists that `isBehind` reports as missing. */
  stopWaiting(hint: SubscriptionHint | undefined): void {
    this.#initiallyPending.clear()
    if (this.#timedOut.size >= TIMED_OUT_NODES_MAX) this.#timedOut.clear()
    if (hint !== undefined) this.#timedOut.add(hint.node)
  }

  /** Resolves the next time a subscription list is added, replaced or removed. */
  nextChange(): Promise<void> {
    return new Promise((resolve) => this.#onChange.push(resolve))
  }

  /** Updates only the entries that have changed, because a long list usually changes by one entry at a time. */
  #replace(node: string, subscriptions: readonly AnnouncedSubscription[]): void {
    const before = this.#nodes.get(node)
    const after = new Map<string, NodeSubscription>()
    for (const subscription of subscriptions) {
      const key = keyOf(subscription)
      if (after.has(key)) continue
      const known = before?.get(key)
      const entry = known?.retries === subscription.retries ? known : { ...subscription, node }
      after.set(key, entry)
      if (entry !== known) this.#tree.add(entry)
    }
    for (const [key, entry] of before ?? []) {
      if (after.get(key) !== entry) this.#tree.remove(entry)
      if (entry.retries > 0 && !after.has(key)) this.#rememberDeparted(entry)
    }
    if (after.size === 0) this.#nodes.delete(node)
    else this.#nodes.set(node, after)
  }

  #rememberDeparted(subscription: AnnouncedSubscription): void {
    const { pattern, group, retries } = subscription
    const now = this.#now()
    const key = keyOf(subscription)
    this.#forgetDeparted(key)
    for (const [oldest, { expiresAt }] of this.#departed) {
      if (expiresAt > now && this.#departed.size < DEPARTED_GROUPS_MAX) break
      this.#forgetDeparted(oldest)
    }
    const departed = { pattern, group, retries, expiresAt: now + EMPTY_GROUP_RETENTION_MS }
    this.#departed.set(key, departed)
    this.#departedTree.add(departed)
  }

  #forgetDeparted(key: string): void {
    const departed = this.#departed.get(key)
    if (departed !== undefined) this.#departedTree.remove(departed)
    this.#departed.delete(key)
  }
}

function maxRetries(subscriptions: readonly AnnouncedSubscription[]): number {
  return subscriptions.reduce((max, { retries }) => Math.max(max, retries), 0)
}
