/**
 * Load control: decides when this node must send less. All detectors of load and all their constants are in this
 * folder.
 *
 * The problem: when a hundred processes start on one machine, each one gossips about all others. The more they send,
 * the slower they get, until they suspect each other and send even more.
 *
 * The rule has two signals:
 * - A mass start: many members with a recent boot time arrive in quick succession, and the cluster grows by them.
 *   A rolling deploy is not a mass start, because it stops old instances as soon as the new ones are ready.
 * - This node is slow: its timers fire late repeatedly, or the member list of a mass start arrives late (`slowness.ts`).
 *
 * Either signal throttles gossip (`pace`). In a mass start of shoal nodes only, the mode becomes `bulk`: updates about
 * starting members are not relayed, and every node fetches the state instead (`bulk-sync.ts`). `redirect.ts` protects
 * the seed that they all join. `test/sim/load-control/mass-start.release.test.ts` measures the convergence time and the
 * packets at several processor speeds.
 */
import { TokenBucket } from '../../base/token-bucket.ts'
import { bootTimeOf, isKnown, type MemberEntry } from '../core/member.ts'
import { SOURCE_FANOUT } from '../core/scaling.ts'
import type { SwimContext } from '../state/context.ts'
import { type Load, type LoadMode, NO_LOAD_CONTROL, type Pace } from '../state/extensions.ts'
import type { State } from '../state/state.ts'
import type { PushPuller } from '../sync/push-pull.ts'
import { type PushNodeState, type PushPull, WIRE_STATE } from '../wire/messages.ts'
import { BulkSync } from './bulk-sync.ts'
import { Redirect } from './redirect.ts'
import { SlownessDetector } from './slowness.ts'

// Detecting a mass start

/** A process counts as starting for this long after its boot, because later processes may still slow it down. */
const STARTING_MS = 60_000
/** Members that arrive closer together than this count as arriving in a burst. */
const BURST_GAP_MS = 1_000
/**
 * Starts in a burst fill a leaky bucket, which drains at the rate that gossip can carry, and by one for each leave. A
 * mass start begins at `MASS_STARTS`.
 */
const STARTS_PER_SECOND = 1
const MASS_STARTS = 16
const STARTS_MAX = 2 * MASS_STARTS
/**
 * Unless this node is slow, a mass start also needs this share of the members, or a full bucket. The default surge of a
 * Kubernetes Deployment adds 25 %, which is then a fifth of the members.
 */
const MASS_SHARE = 1 / 4
/**
 * Other nodes stop relaying starts once their bucket is full, so this node may see only this many starts of a mass
 * start.
 */
const LIKELY_MASS_STARTS = 12
/** A mass start is over this long after its last arrival. */
const SETTLE_MS = 5_000
/** Bulk mode needs this many members, so that those beyond the direct reach of a source are more than a few. */
const BULK_MEMBERS = SOURCE_FANOUT + 8
/** On a slow node, a cluster counts as large above this size, and this many starting members count as a mass start. */
const SLOW_MEMBERS = 8
/** Those members must boot within this time. With half of it, a mass start on a very slow machine is detected late. */
const GROWTH_WINDOW_MS = 10_000
/** Boot times that are closer together than this belong to the same mass start, even on a slow machine. */
const BOOT_GAP_MS = 5_000
/** On a slow node, members may be unresponsive for at least this long after the last boot. */
const SLOW_WARM_UP_MS = 15_000
/** This many recent starts may also slow down the members that started before them. */
const DISTURBING_STARTS = 4
/** Up to this many members count as late starters, if they booted at least this long after all others. */
const LATE_STARTS_MAX = 3
const LATE_START_GAP_MS = 1_500

// Throttling

/**
 * The transmit limits under load. Push/pull repairs the gaps. In bulk mode, what was queued earlier is relayed only
 * once.
 */
const THROTTLED_LIMITS = { own: 3, relayed: 3 }
const BULK_LIMITS = { own: 3, relayed: 1 }
const THROTTLED_INTERVAL_FACTOR = 3
/** Probes are mostly answered late under load, so only one in ten is sent. */
const SKIPPED_PROBES = 9
/** A slow node still sends this many updates at full pace, because some members miss each update that is throttled. */
const EXEMPT_RATE = { perSecond: 0.2, burst: 8 }

export class LoadControl implements Load {
  readonly pace: { -readonly [K in keyof Pace]: Pace[K] } = { ...NO_LOAD_CONTROL.pace }
  readonly bulkSync: BulkSync
  readonly #context: SwimContext
  readonly #state: State
  readonly #redirect: Redirect
  readonly #slowness = new SlownessDetector()
  readonly #exemptions = new TokenBucket(EXEMPT_RATE, Number.NEGATIVE_INFINITY)
  /** The level of the leaky bucket of starts. */
  #starts = 0
  #lastStartAt = Number.NEGATIVE_INFINITY
  /** Members that booted before this time had drained from the bucket when this node joined. */
  #drainedBefore = Number.NEGATIVE_INFINITY
  #lastArrivalAt = Number.NEGATIVE_INFINITY
  #lastBurstAt = Number.NEGATIVE_INFINITY
  /** The last time at which there was evidence of a mass start. */
  #massStartAt = Number.NEGATIVE_INFINITY

  constructor(context: SwimContext, state: State, sync: PushPuller) {
    this.#context = context
    this.#state = state
    this.bulkSync = new BulkSync(context, { state, sync, load: this })
    this.#redirect = new Redirect(context, this)
  }

  /** When a member last arrived right after another one. */
  get lastBurstAt(): number {
    return this.#lastBurstAt
  }

  /** Whether the latest starts look like a mass start, as opposed to a rolling update or a healed partition. */
  get isMassStartLikely(): boolean {
    return this.#starts >= LIKELY_MASS_STARTS
  }

  mode(now: number): LoadMode {
    // The mode lasts while a fetch is pending, or the waiting nodes would slow down the member that they are waiting
    // for.
    const isOngoing = this.bulkSync.isFetching || now - this.#massStartAt < SETTLE_MS
    if (!isOngoing || !this.isLargeCluster(now)) return 'normal'
    // Members that are not shoal nodes do not fetch the state, so they depend on gossip.
    const { liveCount, shoalCount } = this.#state
    const isTooMuch = liveCount > BULK_MEMBERS ? this.#hasTooManyStarts(now) : this.isSlow(now)
    return isTooMuch && liveCount === shoalCount ? 'bulk' : 'mass-start'
  }

  isSlow(now: number): boolean {
    return this.#slowness.isSlow(now)
  }

  isLargeCluster(now: number): boolean {
    return this.#state.liveCount > (this.isSlow(now) ? SLOW_MEMBERS : SOURCE_FANOUT)
  }

  isStarting({ bootAt }: Pick<MemberEntry, 'bootAt'>, now: number): boolean {
    return now - bootAt < STARTING_MS
  }

  isFetchedInBulk(entry: MemberEntry, now: number): boolean {
    return this.isStarting(entry, now) && this.mode(now) === 'bulk'
  }

  /**
   * Whether the member is one of a few that booted after all others. Fetching records from every member of a mass start
   * would slow the start down, but fetching them from a few members costs little.
   */
  isLateStarter(name: string): boolean {
    const { members } = this.#context
    const entry = members.get(name)
    if (entry === undefined) return false
    return members.count(({ bootAt }) => entry.bootAt - bootAt < LATE_START_GAP_MS) <= LATE_STARTS_MAX
  }

  /**
   * Whether other members may have stopped relaying starts, even if this node has not seen enough of them to do so
   * itself.
   */
  mayMissStarts(now: number): boolean {
    if (this.mode(now) !== 'normal') return true
    return this.isLargeCluster(now) && this.isMassStartLikely && now - this.#lastStartAt < SETTLE_MS
  }

  /**
   * Whether the member may be unresponsive only because it is part of a start that is still going on. The longer the
   * start has taken, the longer its last processes need. A few starts excuse only those processes themselves, so that
   * replacing one process does not hide a freeze of another. Boot times are used because a late joiner learns about all
   * members at once.
   */
  isWarmingUp(entry: MemberEntry, now: number): boolean {
    if (!this.isStarting(entry, now)) return false
    const bootTimes = Array.from(this.#context.members.values(), ({ bootAt }) => bootAt).sort((a, b) => b - a)
    const lastAt = bootTimes[0] ?? entry.bootAt
    let firstAt = lastAt
    for (const at of bootTimes) if (firstAt - at < BOOT_GAP_MS) firstAt = at
    const tookMs = lastAt - firstAt
    const warmUpMs = this.isSlow(now) ? Math.max(SLOW_WARM_UP_MS, tookMs) : Math.max(BOOT_GAP_MS, tookMs / 4)
    const isRecent = (bootAt: number): boolean => now - bootAt < warmUpMs
    // A node that has just started may not know the other starting members yet.
    const own = this.#context.members.get(this.#context.self.name)
    if (isRecent(entry.bootAt) || (own !== undefined && isRecent(own.bootAt))) return true
    return bootTimes.filter(isRecent).length >= DISTURBING_STARTS
  }

  /** There are no exemptions during a mass start, because the state is then fetched anyway. */
  tryExempt(now: number): boolean {
    return this.isSlow(now) && this.mode(now) === 'normal' && this.#exemptions.tryTake(now)
  }

  redirect(request: PushPull, now: number): readonly MemberEntry[] {
    return this.#redirect.targetsFor(request, now)
  }

  requestSync(now: number): void {
    this.bulkSync.schedule(now)
  }

  handleTimer(dueAt: number | undefined, now: number): void {
    this.#slowness.handleTimer(now - (dueAt ?? now), now)
    const mode = this.mode(now)
    // In a mass start, a series of exchanges must replace the regular push/pull. An arrival usually starts the series,
    // but the mode also changes if this node becomes slow after the last arrival.
    if (mode !== 'normal' && !this.bulkSync.isActive) this.requestSync(now)
    const isOverloaded = mode === 'bulk' || this.isSlow(now)
    const isThrottled = isOverloaded || mode === 'mass-start'
    // In a small cluster, no other member may relay what this node leaves out.
    const maySendLess = isThrottled && this.isLargeCluster(now)
    this.pace.isEager = !isThrottled
    this.pace.intervalFactor = maySendLess && isOverloaded ? THROTTLED_INTERVAL_FACTOR : 1
    this.pace.transmitLimits = !maySendLess ? undefined : mode === 'bulk' ? BULK_LIMITS : THROTTLED_LIMITS
    this.pace.skippedProbes = isOverloaded ? SKIPPED_PROBES : 0
  }

  handleArrival(entry: MemberEntry, now: number): void {
    const isBurst = now - this.#lastArrivalAt < BURST_GAP_MS
    this.#lastArrivalAt = now
    if (!isBurst) return
    this.#lastBurstAt = now
    if (this.isStarting(entry, now) && entry.bootAt >= this.#drainedBefore) {
      // A slow node may learn of one mass start in several batches, with long pauses between them.
      const gapMs = now - this.#lastStartAt
      const isOver = gapMs > SETTLE_MS && !this.isSlow(now)
      this.#starts = Math.min(STARTS_MAX, (isOver ? 0 : drain(this.#starts, gapMs)) + 1)
      this.#lastStartAt = now
      this.#slowness.handleStartingMember(now)
      if (this.#hasTooManyStarts(now) || (this.isSlow(now) && this.#bootedWithMany(entry))) this.#massStartAt = now
    } else if (isKnown(entry)) {
      // Known members are returning, as after a partition. Old members that are only new to this node are not counted
      // at all.
      if (this.isSlow(now)) this.#massStartAt = now
      this.#starts = 0
    }
  }

  handleLeave(): void {
    this.#starts = Math.max(0, this.#starts - 1)
  }

  /**
   * A late list with many starting members indicates an overloaded mass start. The later it is, the longer this node
   * backs off. The reply to a fetch leaves out the known members, so a late fetch counts only while it brings many new ones.
   */
  handleList(nodes: readonly PushNodeState[], tookMs: number, now: number): void {
    const { config, wallOffsetMs } = this.#context
    this.bulkSync.recordDuration(tookMs)
    const bootTimes = nodes
      .map(({ incarnation }) => bootTimeOf(incarnation, wallOffsetMs, now))
      .filter((bootAt) => this.isStarting({ bootAt }, now))
    const isLate = tookMs >= config.probeTimeoutMs
    // Gossip may add a few members before the first list arrives.
    if (!isLate && (this.#state.otherCount === 0 || !this.#state.hasList)) {
      const leaves = nodes.filter(({ state }) => state === WIRE_STATE.left).length
      this.#drainedBefore = drainedBefore(bootTimes, leaves, now)
    }
    if (!isLate || bootTimes.length < SLOW_MEMBERS) return
    this.#massStartAt = now
    this.#slowness.handleLateList(tookMs, now + tookMs + SETTLE_MS, now)
  }

  /**
   * Whether the cluster has grown by many members since shortly before this member booted. Otherwise a slow node is only
   * busy with its own work during a deploy. The bucket cannot decide this, because it drains while a slow mass start
   * drags on.
   */
  #bootedWithMany({ bootAt }: MemberEntry): boolean {
    const { members } = this.#context
    const since = bootAt - GROWTH_WINDOW_MS
    const boots = members.count((entry) => entry.bootAt > since)
    const leaves = members.count((entry) => entry.state === 'left' && entry.stateChangedAt > since)
    return boots - leaves >= SLOW_MEMBERS
  }

  #hasTooManyStarts(now: number): boolean {
    const surge = this.isSlow(now) ? 0 : Math.min(STARTS_MAX, MASS_SHARE * this.#state.liveCount)
    return this.#starts >= Math.max(MASS_STARTS, surge)
  }
}

function drain(starts: number, elapsedMs: number): number {
  return Math.max(0, starts - (STARTS_PER_SECOND * elapsedMs) / 1_000)
}

/**
 * A joining node learns of all recent starts at once, which would make a rolling update look like a mass start. This
 * replays the bucket from the boot times, and returns the boot time of the oldest start that is still in the bucket.
 */
function drainedBefore(bootTimes: readonly number[], leaves: number, now: number): number {
  const sorted = bootTimes.toSorted((a, b) => a - b)
  let starts = 0
  for (const [i, bootAt] of sorted.entries()) {
    const gapMs = (sorted[i + 1] ?? now) - bootAt
    starts = gapMs > SETTLE_MS ? 0 : drain(Math.min(STARTS_MAX, starts + 1), gapMs)
  }
  if (starts === 0) return now - SETTLE_MS
  return sorted[sorted.length - Math.ceil(starts) + leaves] ?? now - BURST_GAP_MS
}
