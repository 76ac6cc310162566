/** Decides when a call of the default strategy leaves the caller's zone although the zone has a usable instance. */
import type { Random } from '../../base/random.ts'
import { type Chooser, type Group, isSuspiciouslyFast, Standing } from './chooser.ts'
import type { MethodTargets, Target } from './health-table.ts'
import type { MethodHealth } from './method-health.ts'

/** A call spills over only to an instance whose load is lower by this factor. */
const SPILL_FACTOR = 2.25
/** If the failure rate exceeds twice the rate in another zone by this gap, this share of the calls spills over. */
const FLAKY_RATE_GAP = 0.2
const FLAKY_SPILL_SHARE = 0.8
/** An instance whose calls spill over still gets a call this often. */
const SPILL_PAUSE_MS = 500
/** A difference in latency is measurable if it exceeds this time plus this many deviations. */
const MEASURABLE_MS = 0.5
const NOISE_DEVIATIONS = 2
/** An instance in another zone is taken to need at least this share of its highest recent latency. */
const PEAK_SHARE = 1 / 4

/** The remote instances of one method. Without zones, all of them are `near`. */
export interface Zones {
  readonly method: MethodTargets
  readonly near: Group
  readonly far: Group
}

export class SpillOver {
  readonly #chooser: Chooser
  readonly #random: Random

  constructor(chooser: Chooser, random: Random) {
    this.#chooser = chooser
    this.#random = random
  }

  /**
   * Returns an instance in another zone if the call should spill over or be a probe. Calls in flight alone cannot show
   * that a zone is overloaded: a caller does not see the calls of other callers, so other zones always look idle to it.
   */
  leaveZone(own: Target, { method, far }: Zones, now: number): Target | undefined {
    const { load } = own
    // A trial, or the small share of a limited instance, must reach that instance.
    if (this.#chooser.standingOf(own, now) !== Standing.healthy) return undefined
    if (load.failureRate > FLAKY_RATE_GAP && this.#random() < FLAKY_SPILL_SHARE) {
      const other = this.#chooser.best(far, Standing.healthy, now)
      if (other !== undefined && load.failureRate > FLAKY_RATE_GAP + 2 * other.load.failureRate) return other
    }
    if (!isQueueing(load, far.targets, now))
      return method.probes.tryStart(load.meanMs ?? 0, now) ? this.#chooser.best(far, Standing.healthy, now) : undefined
    // Without any call, the instance could never show that its queue has gone.
    if (now - load.calledAt > SPILL_PAUSE_MS) return undefined
    const other = this.#chooser.choose(far, now)
    if (other === undefined || this.#chooser.standingOf(other, now) !== Standing.healthy) return other
    if (isSuspiciouslyFast(other.load)) return undefined
    return loadRatio(load, other.load, now) > SPILL_FACTOR ? other : undefined
  }
}

/** Whether calls take measurably longer here than in another zone. Queueing shows first in the tail. */
function isQueueing(own: MethodHealth, far: readonly Target[], now: number): boolean {
  const tailMs = own.tailMs(now)
  return far.some(({ load }) => {
    if (load.meanMs === undefined || isSuspiciouslyFast(load)) return false
    return tailMs > load.tailMs(now) + NOISE_DEVIATIONS * load.deviationMs + MEASURABLE_MS
  })
}

/**
 * The load of one instance as a multiple of the load of another. Load is calls in flight times latency. The latency is
 * estimated low for `own` and high for `other`, so that occasional slow calls do not look like load.
 */
function loadRatio(own: MethodHealth, other: MethodHealth, now: number): number {
  const calls = (own.inFlight(now) + 1) / (other.inFlight(now) + 1)
  // An idle instance that has not been measured gets the call, which measures it.
  if (other.meanMs === undefined) return other.pending === 0 ? Number.POSITIVE_INFINITY : calls
  const otherMs = Math.max(other.latencyMs(now), other.peakMs * PEAK_SHARE)
  const ownMs = Math.min(own.latencyMs(now), 2 * own.floorMs(now))
  return (calls * (ownMs + MEASURABLE_MS)) / (otherMs + MEASURABLE_MS)
}
