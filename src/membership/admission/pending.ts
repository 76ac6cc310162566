/**
 * Admission control (memberlist's AliveDelegate, MergeDelegate and CIDRsAllowed). It holds back `alive` messages and
 * joins until the user's hooks have decided, while the rest of the protocol keeps running. The pending questions are
 * limited in number and in time, and a timeout counts as a refusal. `hooks.ts` calls the hooks themselves.
 */
import { formatHostPort } from '../../base/address.ts'
import { BoundedMap } from '../../base/bounded-map.ts'
import { equalBytes } from '../../base/bytes.ts'
import type { MergeRequest, Question } from '../core/effects.ts'
import {
  createEntry,
  endpointOf,
  type Identity,
  isLive,
  isSameAddress,
  type MemberEntry,
  snapshotOf,
} from '../core/member.ts'
import type { SwimOptions } from '../core/swim-contract.ts'
import type { Timer } from '../core/timers.ts'
import type { SwimContext } from '../state/context.ts'
import type { Alive } from '../wire/messages.ts'
import type { Refusal } from './hooks.ts'

type OnVerdict = (refusal: Refusal, now: number) => void

/** The maximum number of pending questions. Further ones are refused without calling the hook. */
export const VERDICTS_MAX = 4_096
/** The maximum number of incoming joins that wait for the hook. Each one can be as large as a stream. */
const INCOMING_MERGES_MAX = 32
/** A hook has this long to decide, but at most half of the time for which a peer waits on its stream. */
const HOOK_TIMEOUT_MS = 5_000
/** The hook is not called again for a refused identity for this long. */
const REFUSED_MS = 30_000
const REFUSED_MAX = 4_096

export class Admission {
  readonly #context: SwimContext
  readonly #options: Pick<SwimOptions, 'asks' | 'isAllowed'>
  readonly #reapply: (alive: Alive, now: number) => void
  /** The pending questions by id, oldest first. */
  readonly #pending = new Map<number, { readonly onVerdict: OnVerdict; readonly timer: Timer }>()
  /** Callbacks that wait until all questions up to `lastId` are answered. */
  readonly #waiters: { readonly lastId: number; readonly callback: (now: number) => void }[] = []
  /** The newest `alive` message of each member that has a pending question. */
  readonly #heldBack = new Map<string, Alive>()
  readonly #refused = new BoundedMap<string, { readonly identity: Identity; readonly until: number }>(REFUSED_MAX)
  /** The message that the hook has just admitted, while it is being reapplied. */
  #admitted: Alive | undefined
  #lastId = 0
  readonly #pendingMerges = { incoming: 0, outgoing: 0 }

  /** `reapply` handles a message again that was held back. The message then passes through `permits` again. */
  constructor(context: SwimContext, options: SwimOptions, reapply: (alive: Alive, now: number) => void) {
    this.#context = context
    this.#options = options
    this.#reapply = reapply
  }

  get hasMergeHook(): boolean {
    return this.#options.asks?.merges === true
  }

  /** Whether a join that this node started is waiting for the hook. */
  get hasPendingJoin(): boolean {
    return this.#pendingMerges.outgoing > 0
  }

  isAllowed(host: string): boolean {
    return this.#options.isAllowed?.(host) !== false
  }

  /**
   * Returns false if the message must not be applied now. The hook is called once for each identity (name, address,
   * meta and versions), so the refutations of a known member never wait.
   */
  permits(alive: Alive, known: MemberEntry | undefined, now: number): boolean {
    const { count } = this.#context
    if (alive === this.#admitted) return true
    if (this.#options.isAllowed?.(endpointOf(alive).host) === false) {
      count('not-allowed')
      return false
    }
    if (this.#options.asks?.members !== true) return true
    if (known !== undefined && isLive(known) && isSameIdentity(known, alive)) return true
    const refused = this.#refused.get(alive.node)
    const heldBack = this.#heldBack.get(alive.node)
    if (refused !== undefined && refused.until > now && isSameIdentity(refused.identity, alive)) count('refused')
    else if (heldBack === undefined) this.#askMember(alive, now)
    else if (alive.incarnation > heldBack.incarnation) this.#heldBack.set(alive.node, alive)
    return false
  }

  /** Asks the `admitMerge` hook about a join. `onVerdict` is called exactly once. */
  askMerge(merge: MergeRequest, onVerdict: OnVerdict, now: number): void {
    const direction = merge.initiator ? 'outgoing' : 'incoming'
    const settle: OnVerdict = (refusal, at) => {
      this.#pendingMerges[direction]--
      onVerdict(refusal, at)
    }
    const hasRoom = ++this.#pendingMerges[direction] <= INCOMING_MERGES_MAX || merge.initiator
    if (!hasRoom || !this.#tryAsk({ kind: 'merge', merge }, settle, now))
      settle('too many joins are waiting for the admitMerge hook', now)
  }

  handleVerdict(id: number, refusal: Refusal, now: number): void {
    const pending = this.#pending.get(id)
    this.#pending.delete(id)
    pending?.timer.dispose()
    pending?.onVerdict(refusal, now)
    this.#wakeWaiters(now)
  }

  /** Calls back when every question asked so far is answered, which is at once if none is pending. */
  afterPending(callback: (now: number) => void, now: number): void {
    this.#waiters.push({ lastId: this.#lastId, callback })
    this.#wakeWaiters(now)
  }

  #tryAsk(question: Question, onVerdict: OnVerdict, now: number): boolean {
    if (this.#pending.size >= VERDICTS_MAX) return false
    const { config, outbound, timers } = this.#context
    const id = ++this.#lastId
    const timeoutMs = Math.min(HOOK_TIMEOUT_MS, config.streamTimeoutMs / 2)
    const timer = timers.create('admissionHook', now + timeoutMs, (at) =>
      this.handleVerdict(id, `the hook did not answer within ${timeoutMs} ms`, at),
    )
    this.#pending.set(id, { onVerdict, timer })
    outbound.emit({ type: 'judge', id, question })
    return true
  }

  #wakeWaiters(now: number): void {
    const [oldestId = Number.POSITIVE_INFINITY] = this.#pending.keys()
    while ((this.#waiters[0]?.lastId ?? oldestId) < oldestId) this.#waiters.shift()?.callback(now)
  }

  #askMember(alive: Alive, now: number): void {
    const entry = createEntry(alive.node, alive, now)
    entry.state = 'alive'
    entry.incarnation = alive.incarnation
    const question = { kind: 'member', member: snapshotOf(entry, this.#context.wallOffsetMs) } as const
    if (this.#tryAsk(question, (refusal, at) => this.#handleMemberVerdict(alive, refusal, at), now))
      this.#heldBack.set(alive.node, alive)
    else this.#context.count('verdicts-full')
  }

  /**
   * The verdict also covers a newer message with the same identity. A message with another identity needs its own
   * verdict.
   */
  #handleMemberVerdict(asked: Alive, refusal: Refusal, now: number): void {
    const { node: member } = asked
    const newest = this.#heldBack.get(member) ?? asked
    this.#heldBack.delete(member)
    const isCovered = isSameIdentity(asked, newest)
    if (refusal === undefined) {
      this.#refused.delete(member)
      this.#admitted = isCovered ? newest : asked
      this.#reapply(this.#admitted, now)
      this.#admitted = undefined
    } else {
      this.#refused.set(member, { identity: asked, until: now + REFUSED_MS })
      this.#context.count('refused')
      const address = formatHostPort(endpointOf(asked))
      this.#context.outbound.notice({ kind: 'member-refused', member, address, reason: refusal })
    }
    if (!isCovered) this.#reapply(newest, now)
  }
}

function isSameIdentity(a: Identity, b: Identity): boolean {
  return isSameAddress(a, b) && equalBytes(a.meta, b.meta) && equalBytes(a.vsn, b.vsn)
}
