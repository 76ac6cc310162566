/** Generates, from a seed, a cluster that loses a zone and the disturbances that accompany the loss. */
import { type Random, seededRandom } from '../../../src/base/random.ts'

export interface ZoneLossPlan {
  readonly seed: number
  readonly nodes: number
  /** The number of hosts in the zone that is lost. */
  readonly lost: number
  /** How long the zone is silent. With `Infinity`, it never returns. */
  readonly outageMs: number
  /** Whether the processes are killed while their hosts keep refusing connections. */
  readonly isKilled: boolean
  /** How long the cluster has been unchanged before the loss. After 30 s, its nodes probe less often. */
  readonly quietMs: number
  readonly callers: number
  /** The calls that each caller makes in a second. */
  readonly callsPerSecond: number
  readonly disturbances: Disturbances
}

export interface Disturbances {
  readonly loss?: number
  readonly latencyMs?: number
  /** The longest stall of an event loop. A third of the nodes stall every few seconds. */
  readonly stallMs?: number
  /** Only the packets in this direction are dropped. */
  readonly oneWay?: 'to-zone' | 'from-zone'
}

export function planZoneLoss(seed: number): ZoneLossPlan {
  const random = seededRandom(seed)
  const nodes = Math.round(logUniform(random, 12, 100))
  const outageMs = random() < 0.5 ? Number.POSITIVE_INFINITY : Math.round(logUniform(random, 2_000, 30_000))
  return {
    seed,
    nodes,
    lost: Math.min(Math.floor(nodes / 2), Math.ceil(nodes * (0.1 + 0.4 * random()))),
    outageMs,
    isKilled: false,
    quietMs: Math.round(logUniform(random, 8_000, 45_000)),
    callers: 2 + Math.floor(4 * random()),
    callsPerSecond: Math.round(logUniform(random, 2, 100)),
    disturbances: random() < 0.4 ? planDisturbances(random, Number.isFinite(outageMs)) : {},
  }
}

export function isDisturbed({ disturbances }: ZoneLossPlan): boolean {
  return Object.keys(disturbances).length > 0
}

function planDisturbances(random: Random, doesZoneReturn: boolean): Disturbances {
  const disturbances: Disturbances = {
    ...(random() < 0.4 && { loss: logUniform(random, 0.01, 0.15) }),
    ...(random() < 0.3 && { latencyMs: logUniform(random, 10, 100) }),
    ...(random() < 0.4 && { stallMs: logUniform(random, 200, 3_000) }),
    ...(doesZoneReturn && random() < 0.4 && { oneWay: random() < 0.5 ? 'to-zone' : 'from-zone' }),
  }
  return Object.keys(disturbances).length > 0 ? disturbances : planDisturbances(random, doesZoneReturn)
}

function logUniform(random: Random, min: number, max: number): number {
  return min * (max / min) ** random()
}
