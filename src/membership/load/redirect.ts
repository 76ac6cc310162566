/**
 * Spreads push/pull requests over the cluster when too many arrive at one node.
 *
 * The problem: in a mass start, all nodes join the same seed. The work of that seed grows with the square of the
 * cluster size.
 *
 * The rule: a node sends a limited number of list entries per second. Beyond that, it replies with a few other members
 * to ask, if the request allows it (the `refer` flag on the wire). A join is redirected to random members, and a fetch
 * to members that have just received the full list. `test/unit/membership/sync/push-pull.test.ts` covers both cases.
 */
import { TokenBucket } from '../../base/token-bucket.ts'
import { isShoalNode, type MemberEntry } from '../core/member.ts'
import type { SwimContext } from '../state/context.ts'
import { REDIRECT_TARGETS } from '../sync/push-pull.ts'
import type { PushPull } from '../wire/messages.ts'

/** The rate of list entries that this node sends. A hundred lists of a hundred members take half a second to send. */
const ENTRY_RATE = { perSecond: 10_000, burst: 10_000 }
/** On a slow node, each entry costs this many tokens. */
const SLOW_COST = 4
/**
 * The number of fetches that may be redirected for each list that was sent. More would overload the recipients of the
 * lists.
 */
const REDIRECTS_PER_LIST = 64

export class Redirect {
  readonly #context: SwimContext
  readonly #load: { isSlow(now: number): boolean }
  readonly #entries = new TokenBucket(ENTRY_RATE, Number.NEGATIVE_INFINITY)
  /**
   * The names of the members that fetched the list most recently, and how many more fetches may be redirected to them.
   */
  #served: readonly string[] = []
  #redirectsLeft = 0

  constructor(context: SwimContext, load: { isSlow(now: number): boolean }) {
    this.#context = context
    this.#load = load
  }

  /** Returns the members to redirect to, or none if the request should be answered with the list. */
  targetsFor({ join, refer = false, nodes: [sender] }: PushPull, now: number): MemberEntry[] {
    const { load, members, self } = this.#context
    const mayRedirect = refer && sender !== undefined
    // A node repeats a join that is not answered within a second, but it needs the list only once.
    const isRepeat =
      mayRedirect && join && members.get(sender.name)?.incarnation === sender.incarnation && load.mode(now) !== 'normal'
    const cost = members.size * (this.#load.isSlow(now) ? SLOW_COST : 1)
    const isAnswered = !isRepeat && this.#entries.tryTake(now, cost)
    if (!mayRedirect) return []
    if (isAnswered) {
      if (!join) this.#recordServed(sender.name)
      return []
    }
    const isTarget = (entry: MemberEntry | undefined): entry is MemberEntry =>
      entry?.state === 'alive' && entry.name !== self.name && entry.name !== sender.name && isShoalNode(entry)
    const served = join || this.#redirectsLeft === 0 ? [] : this.#served.map((name) => members.get(name))
    const targets = served.filter(isTarget)
    if (targets.length === 0) return members.pick(REDIRECT_TARGETS, isTarget)
    this.#redirectsLeft--
    return targets
  }

  #recordServed(name: string): void {
    this.#served = [...this.#served, name].slice(-REDIRECT_TARGETS)
    this.#redirectsLeft = Math.min(this.#redirectsLeft + REDIRECTS_PER_LIST, REDIRECT_TARGETS * REDIRECTS_PER_LIST)
  }
}
