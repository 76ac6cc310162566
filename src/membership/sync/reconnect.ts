/**
 * Tries to reach nodes that are not live members, in three ways.
 *
 * 1. Dead members are retried by push/pull at a slow rate, as Serf's reconnect does. Without that, two sides of a
 *    network partition that have declared each other dead would never merge again.
 * 2. The addresses of recently departed members and of unreachable seeds are pinged at a fast rate, with backoff. A
 *    restarted node may know no other node, as is the case for the first seed, so the others must find it. An ack leads
 *    to a push/pull.
 * 3. An unknown node that pings this node is contacted. This node may have restarted unnoticed, with its seeds gone.
 *
 * `test/unit/membership/sync/reconnect.test.ts` and `departed-members.test.ts` cover the rates and limits.
 */
import { formatHostPort, type HostPort, isSameEndpoint } from '../../base/address.ts'
import { BoundedMap } from '../../base/bounded-map.ts'
import type { MemberEntry } from '../core/member.ts'
import { NEVER, type Timer } from '../core/timers.ts'
import type { SwimContext } from '../state/context.ts'
import { RECENT_DEPARTURE_MS } from '../state/member-table.ts'
import type { State } from '../state/state.ts'
import type { PushPuller } from './push-pull.ts'

/** An address that is pinged because a node may appear there. */
interface Target {
  readonly key: string
  readonly to: HostPort
  /** The member that had the address, or undefined for a seed. */
  readonly member: MemberEntry | undefined
  /** The member's incarnation when it departed. A member that has returned has another one. */
  readonly incarnation: number | undefined
  readonly since: number
  readonly timer: Timer
  /** The sequence number of the last ping. */
  seqNo: number | undefined
  /** How often the address has answered without becoming a live member. An admission hook may be refusing it. */
  acks: number
}

const RECONNECT_INTERVAL_MS = 5_000
/** A member that departed long ago is not pinged, and is retried by push/pull only every 30 s, as in Serf. */
const OLD_SHARE = 1 / 6

const BACKOFF_MS_MIN = 100
/** The backoff is this share of the time since the departure, so a node is found within 2.5 % of its downtime. */
const BACKOFF_SHARE = 1 / 40
/** The maximum backoff in probe intervals. A node that is alone has nothing else to do, and pings more often. */
const BACKOFF_INTERVALS_MAX = 5
const BACKOFF_INTERVALS_MAX_ALONE = 1
/** The backoff also doubles with each ack that does not lead to a live member, up to this many times. */
const DOUBLINGS_MAX = 10
const JITTER = 0.2
/** In a larger cluster each member pings less often, so that all members together ping as often as this many would. */
const PINGING_MEMBERS = 3
/**
 * With more targets, as after a large scale-down, each is pinged less often. A node sends at most 100 pings per second.
 */
const TARGETS_AT_FULL_RATE = 10
/** Only the most recent targets are kept. If more members have departed, most of them will not return. */
const TARGETS_MAX = 64

/** Most unknown senders have just joined, and gossip announces them within this time. */
const UNKNOWN_GRACE_MS = 1_000
/** The backoff between contacts with unknown senders doubles up to this limit, because their pings may be forged. */
const UNKNOWN_BACKOFF_MS_MAX = 300_000

export class Reconnector {
  readonly #context: SwimContext
  readonly #state: State
  readonly #sync: PushPuller
  readonly #targets = new BoundedMap<string, Target>(TARGETS_MAX, (target) => this.#removeTarget(target))
  #nextReconnectAt: number
  #unknown: { readonly name: string; readonly address: HostPort; readonly since: number } | undefined
  #unknownNotBefore = Number.NEGATIVE_INFINITY
  #unknownBackoffMs = RECONNECT_INTERVAL_MS

  constructor(context: SwimContext, state: State, sync: PushPuller, now: number) {
    this.#context = context
    this.#state = state
    this.#sync = sync
    // The random offset keeps nodes from reconnecting in step.
    this.#nextReconnectAt = now + context.random() * RECONNECT_INTERVAL_MS
    context.timers.poll('reconnect', this)
  }

  nextDeadline(): number {
    return this.#context.self.leaving ? NEVER : Math.min(this.#nextReconnectAt, this.#unknownDueAt())
  }

  handleTimeout(now: number): void {
    if (this.#context.self.leaving) return
    if (this.#nextReconnectAt <= now) this.#reconnectToDeadMember(now)
    if (this.#unknownDueAt() <= now) this.#contactUnknown(now)
  }

  /**
   * Starts pinging the member's address. An unvalidated address is skipped, because it may belong to an uninvolved
   * host.
   */
  handleDeparture(member: MemberEntry, now: number): void {
    if (!member.validated || member.name === this.#context.self.name) return
    const known = this.#targets.get(formatHostPort(member))
    if (known?.member === member && known.incarnation === member.incarnation) return
    if (known !== undefined) this.#removeTarget(known)
    this.#addTarget({ host: member.host, port: member.port }, member, now)
  }

  /** Sets the seeds that could not be joined, replacing the previous list. */
  setUnreachableSeeds(seeds: readonly HostPort[], now: number): void {
    const byKey = new Map(seeds.map((to) => [formatHostPort(to), to]))
    for (const target of this.#targets.values())
      if (target.member === undefined && !byKey.has(target.key)) this.#removeTarget(target)
    for (const [key, to] of byKey) if (!this.#targets.has(key)) this.#addTarget(to, undefined, now)
  }

  /** A node that is not in the member table has pinged this node. */
  handleUnknownSender(name: string, address: HostPort, now: number, knowsThisNode: boolean): void {
    // An introduction bypasses the `admitMerge` hook. A sender that is only searching connects after the ack anyway.
    if (!knowsThisNode && this.#sync.hasMergeHook) return
    this.#unknown ??= { name, address, since: now }
  }

  /** The probability is chosen so that the whole cluster makes about one attempt per dead member in each interval. */
  #reconnectToDeadMember(now: number): void {
    const { members, random } = this.#context
    const { deadCount, liveCount } = this.#state
    this.#nextReconnectAt = now + RECONNECT_INTERVAL_MS
    if (deadCount === 0 || random() * Math.max(1, liveCount) >= deadCount) return
    const [entry] = members.pick(1, ({ state }) => state === 'dead')
    if (entry !== undefined && (now - entry.stateChangedAt <= RECENT_DEPARTURE_MS || random() < OLD_SHARE))
      this.#sync.reconnect(entry)
  }

  #addTarget(to: HostPort, member: MemberEntry | undefined, now: number): void {
    const key = formatHostPort(to)
    const firstPingAt = now + this.#backoffMs({ since: now, acks: 0 }, now)
    const timer = this.#context.timers.create('reconnectPing', firstPingAt, (at) => this.#ping(target, at))
    const incarnation = member?.incarnation
    const target: Target = { key, to, member, incarnation, since: now, timer, seqNo: undefined, acks: 0 }
    this.#targets.set(key, target)
  }

  #removeTarget({ key, timer, seqNo }: Target): void {
    this.#targets.delete(key)
    this.#context.acks.remove(seqNo)
    timer.dispose()
  }

  #ping(target: Target, now: number): void {
    const { acks, outbound } = this.#context
    if (this.#isObsolete(target, now)) {
      this.#removeTarget(target)
      return
    }
    target.timer.set(now + this.#backoffMs(target, now))
    acks.remove(target.seqNo)
    target.seqNo = acks.expect({ onAck: (at) => this.#handleAck(target, at) })
    // A seed would introduce itself to a named sender, which would bypass the `admitMerge` hook.
    const source = target.member === undefined && this.#sync.hasMergeHook ? undefined : outbound.source()
    // The ping has no name, because the node at this address may have a new one.
    outbound.sendBare(target.to, { type: 'ping', seqNo: target.seqNo, node: '', source })
  }

  #handleAck(target: Target, now: number): void {
    const { member } = target
    // When a partition heals, the first few exchanges are enough, and gossip does the rest.
    if (member !== undefined && this.#context.load.mode(now) !== 'normal') return
    target.acks = Math.min(target.acks + 1, DOUBLINGS_MAX)
    target.timer.set(now + this.#backoffMs(target, now))
    if (member === undefined) this.#sync.join(target.to, now)
    else this.#sync.reconnect(member)
    // A member that is still alive has only refused connections for a moment.
    if (member?.state === 'alive') this.#removeTarget(target)
  }

  /** Whether the departure is too long ago, or the member or another one is alive at the address again. */
  #isObsolete({ to, member, incarnation, since }: Target, now: number): boolean {
    if (member !== undefined && now - since >= RECENT_DEPARTURE_MS) return true
    const isBack = (entry: MemberEntry): boolean =>
      entry.state === 'alive' && (entry === member ? entry.incarnation !== incarnation : isSameEndpoint(entry, to))
    return this.#context.members.count(isBack) > 0
  }

  #backoffMs({ since, acks }: Pick<Target, 'since' | 'acks'>, now: number): number {
    const { config, random } = this.#context
    const { liveCount, otherCount } = this.#state
    const maxMs = config.probeIntervalMs * (otherCount === 0 ? BACKOFF_INTERVALS_MAX_ALONE : BACKOFF_INTERVALS_MAX)
    const baseMs = Math.max(BACKOFF_MS_MIN, Math.min(maxMs, (now - since) * BACKOFF_SHARE))
    const scale = Math.max(1, liveCount / PINGING_MEMBERS) * Math.max(1, this.#targets.size / TARGETS_AT_FULL_RATE)
    return baseMs * 2 ** acks * scale * (1 - JITTER * random())
  }

  /** A node that is alone gets no gossip, so it does not wait for the grace period. */
  #unknownDueAt(): number {
    if (this.#unknown === undefined) return NEVER
    const graceMs = this.#state.otherCount === 0 ? 0 : UNKNOWN_GRACE_MS
    return Math.max(this.#unknownNotBefore, this.#unknown.since + graceMs)
  }

  #contactUnknown(now: number): void {
    const { members } = this.#context
    const unknown = this.#unknown
    this.#unknown = undefined
    if (unknown === undefined || members.isFull) return
    if (members.get(unknown.name) !== undefined) {
      this.#unknownBackoffMs = RECONNECT_INTERVAL_MS
      return
    }
    this.#unknownNotBefore = now + this.#unknownBackoffMs
    this.#unknownBackoffMs = Math.min(2 * this.#unknownBackoffMs, UNKNOWN_BACKOFF_MS_MAX)
    this.#sync.introduce(unknown.address)
  }
}
