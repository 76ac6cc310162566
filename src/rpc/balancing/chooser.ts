/**
 * Judges instances by their health, and chooses one from a group. A call draws an instance by weight. A healthy instance
 * then competes on load with a few others of the same weight, so load never shifts the shares that weights define. Any
 * other instance keeps only a part of the calls that draw it.
 */
import { type Random, randomInt } from '../../base/random.ts'
import type { Candidate } from '../api/directory.ts'
import type { Target } from './health-table.ts'
import type { MethodHealth } from './method-health.ts'

/** The state of an instance for one method. Calls try the instances in this order. */
export const Standing = {
  healthy: 0,
  /** The instance is in slow start, or is slow. It gets a part of its share. */
  limited: 1,
  /** The instance fails far more calls than another one. It gets only trial calls. */
  failing: 2,
  /** The instance is ejected or at its concurrency limit, or its node is unreachable. */
  unavailable: 3,
} as const
export type Standing = (typeof Standing)[keyof typeof Standing]

/** How many instances are compared. With more, an instance that looks idle to all callers would get all their calls. */
const SAMPLE_SIZE = 4
/** How many instances a call draws before it gives up on a group. */
const DRAWS_MAX = 8
/** The part of its share that a barely slow instance keeps, one call at a time. The part falls as latency rises. */
const SLOW_SHARE_MAX = 1 / 2

/** Instances among which a call may choose freely. */
export class Group {
  readonly targets: readonly Target[]
  /** Caches `Chooser.#movableShare`, which visits every instance. */
  movable: { readonly share: number; readonly until: number } = { share: 1, until: 0 }
  /** The running totals of the weights, or `undefined` if all weights are equal. */
  readonly #totals: readonly number[] | undefined

  constructor(targets: readonly Target[]) {
    this.targets = targets
    if (hasWeights(targets)) this.#totals = runningTotals(targets)
  }

  /** Returns a random index, in proportion to the weights. The group must not be empty. */
  draw(random: Random): number {
    return this.#totals === undefined ? randomInt(random, this.targets.length) : drawIndex(this.#totals, random)
  }
}

export function runningTotals(candidates: readonly Candidate[]): number[] {
  const totals: number[] = []
  // Dividing by the count keeps the total finite.
  for (const { weight = 1 } of candidates) totals.push((totals.at(-1) ?? 0) + weight / candidates.length)
  return totals
}

/** Returns a random index, in proportion to the weights whose running totals are given. */
export function drawIndex(totals: readonly number[], random: Random): number {
  const point = random() * (totals.at(-1) ?? 0)
  let low = 0
  let high = totals.length - 1
  while (low < high) {
    const middle = (low + high) >> 1
    if ((totals[middle] as number) > point) high = middle
    else low = middle + 1
  }
  return low
}

export function hasWeights(candidates: readonly Candidate[]): boolean {
  return candidates.some(({ weight = 1 }) => weight !== (candidates[0]?.weight ?? 1))
}

export class Chooser {
  readonly #random: Random
  readonly #isUnreachable: (candidate: Candidate, now: number) => boolean

  constructor(random: Random, isUnreachable: (candidate: Candidate, now: number) => boolean) {
    this.#random = random
    this.#isUnreachable = isUnreachable
  }

  standingOf(target: Target, now: number): Standing {
    const { load } = target
    if (load.instance.isEjected || this.#isClosed(target, now)) return Standing.unavailable
    if (load.failureRate > load.norm.failingRate) return Standing.failing
    return load.instance.slowStartShare(now) < 1 || isSlow(load, now) ? Standing.limited : Standing.healthy
  }

  /** Whether an instance that is failing, ejected or slow gets this call as its trial. */
  tryTrial(target: Target, now: number): boolean {
    return !this.#isClosed(target, now) && target.load.trials.tryGrant(now)
  }

  /** Returns the instance of the group that should get the call, or `undefined` if the call should try another group. */
  choose(group: Group, now: number): Target | undefined {
    const { targets } = group
    if (targets.length === 0) return undefined
    const at = group.draw(this.#random)
    const drawn = targets[at] as Target
    const standing = this.standingOf(drawn, now)
    if (standing === Standing.healthy) return this.#leastLoaded(targets, at, Standing.healthy, now)
    const other = this.best(group, Standing.healthy, now)
    if (this.keepsCall(drawn, standing, other, now)) return drawn
    if (other === undefined) return undefined
    if (standing === Standing.limited) return this.#random() < this.#movableShare(group, drawn, now) ? other : drawn
    return this.moveByWeight(this.best(group, Standing.limited, now), other)
  }

  /** Returns `to` in place of `from`, but a lighter instance, such as a canary, only in the ratio of their weights. */
  moveByWeight(from: Target | undefined, to: Target | undefined): Target | undefined {
    if (from === undefined || to === undefined) return from ?? to
    return to.weight >= from.weight || to.weight > this.#random() * from.weight ? to : from
  }

  /** The part of their calls that the limited instances may pass on, so that no healthy share more than doubles. */
  #movableShare(group: Group, { load }: Target, now: number): number {
    if (now < group.movable.until) return group.movable.share
    const weightOf = (standing: Standing): number =>
      group.targets.reduce((sum, each) => sum + (this.standingOf(each, now) === standing ? each.weight : 0), 0)
    group.movable = { share: weightOf(Standing.healthy) / weightOf(Standing.limited), until: load.norm.nextUpdateAt }
    return group.movable.share
  }

  /** Whether an instance that is not healthy keeps a call, which would otherwise go to `other` or to another group. */
  keepsCall(target: Target, standing: Standing, other: Target | undefined, now: number): boolean {
    if (standing !== Standing.limited) return this.tryTrial(target, now)
    const { load } = target
    const slowStartShare = load.instance.slowStartShare(now)
    // A new instance may be slow until its caches are warm, and that takes calls. They must not pile up, though.
    if (slowStartShare < 1)
      return slowStartShare > this.#random() && (!isSlow(load, now) || (other?.load.pending ?? 0) >= load.pending)
    const share = load.pending > 0 ? 0 : (SLOW_SHARE_MAX * load.norm.slowMs) / load.floorMs(now)
    return share > this.#random() || this.tryTrial(target, now)
  }

  /** Returns a lightly loaded instance whose standing is `worst` or better, if a few draws find one. */
  best(group: Group, worst: Standing, now: number): Target | undefined {
    const { targets } = group
    const draws = targets.length > 1 ? DRAWS_MAX : 0
    // A small group is also searched in full, so that chance never hides its only healthy instance.
    const steps = draws + (targets.length <= DRAWS_MAX ? targets.length : 0)
    for (let step = 0; step < steps; step++) {
      const at = step < draws ? group.draw(this.#random) : step - draws
      if (this.standingOf(targets[at] as Target, now) <= worst) return this.#leastLoaded(targets, at, worst, now)
    }
    return undefined
  }

  /**
   * Compares the instance at this index with the instances after it. An instance that answers suspiciously fast would
   * always look idle, so it gets only the calls that draw it.
   */
  #leastLoaded(targets: readonly Target[], at: number, worst: Standing, now: number): Target {
    let best = targets[at] as Target
    if (isSuspiciouslyFast(best.load)) return best
    for (let step = 1; step < SAMPLE_SIZE && step < targets.length; step++) {
      const next = targets[(at + step) % targets.length] as Target
      if (next.weight !== best.weight || !isIdler(next.load, best.load, now)) continue
      if (!isSuspiciouslyFast(next.load) && this.standingOf(next, now) <= worst) best = next
    }
    return best
  }

  /** These two states end without a call, so they have no trials. */
  #isClosed(target: Target, now: number): boolean {
    return target.load.isAtLimit(now) || this.#isUnreachable(target, now)
  }
}

function isSlow(load: MethodHealth, now: number): boolean {
  return load.floorMs(now) > load.norm.slowMs
}

export function isSuspiciouslyFast({ meanMs, norm }: MethodHealth): boolean {
  return meanMs !== undefined && meanMs < norm.suspiciousMs
}

/** With equal numbers of calls in flight, the instance that was called longest ago is the idler one. */
function isIdler(one: MethodHealth, other: MethodHealth, now: number): boolean {
  const difference = one.inFlight(now) - other.inFlight(now)
  return difference === 0 ? one.calledAt < other.calledAt : difference < 0
}
