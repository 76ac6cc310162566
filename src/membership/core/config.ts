/**
 * The tunable values of the protocol. The profiles are based on memberlist's defaults, and `resolveSwimConfig` applies
 * and validates a user's changes.
 *
 * The `local` profile keeps a `retransmitMult` of 4. With memberlist's value of 2, a small cluster transmits a
 * broadcast only twice and often loses it.
 */
import { invalidOption } from '../../base/errors.ts'
import { checkNames } from '../../base/options.ts'

export type Profile = 'lan' | 'wan' | 'local' | 'debug'

export interface SwimConfig {
  /** One member is probed in each interval. The interval grows while this node's local health score is poor. */
  readonly probeIntervalMs: number
  /**
   * How long to wait for a direct ping before probing through other members. Set it to the network's p99 round-trip
   * time.
   */
  readonly probeTimeoutMs: number
  /** How many members are asked for an indirect ping (k in section 3.1 of the SWIM paper). */
  readonly indirectChecks: number
  /** A suspicion lasts at least this many probe intervals, times log10 of the cluster size. */
  readonly suspicionMult: number
  /**
   * The maximum suspicion timeout, as a multiple of the minimum. It applies when no other member confirms the
   * suspicion.
   */
  readonly suspicionMaxTimeoutMult: number
  /**
   * The minimum time before an unresponsive shoal node is declared dead, as long as its OS still accepts connections.
   */
  readonly busyMs: number
  /** Each update is retransmitted this many times, multiplied by ceil(log10(n + 1)) for n members. */
  readonly retransmitMult: number
  readonly gossipIntervalMs: number
  readonly gossipNodes: number
  /** A dead member is still gossiped to for this long, so that it can refute. */
  readonly gossipToTheDeadMs: number
  /** The interval between full state exchanges with a random member. It grows in large clusters. */
  readonly pushPullIntervalMs: number
  /** A whole TCP exchange takes at most this long. */
  readonly streamTimeoutMs: number
  /** The local health score stays below this limit (S in section 3.1 of the Lifeguard paper). */
  readonly awarenessMax: number
  /** How long a member must be dead before a node at another address can take its name. 0 means never. */
  readonly deadNodeReclaimMs: number
  /** Members that are dead or have left are forgotten after this. */
  readonly reapAfterMs: number
  /**
   * The maximum plaintext size of a packet: what the network can carry, minus the cluster label and the encryption
   * overhead.
   */
  readonly packetBytesMax: number
  /**
   * The maximum number of queued broadcasts. When the queue is full, the broadcast that was sent most often is dropped.
   */
  readonly queueMax: number
  /**
   * The maximum size of the member list, including dead members. Dead members and members with an unverified address
   * are evicted first.
   */
  readonly memberMax: number
  /** How many extra packets per second may be used to send updates before the next gossip interval. */
  readonly burstPacketsPerSecond: number
  /** Protocol versions we declare: min, max, current, delegate min, max, current. */
  readonly vsn: readonly [number, number, number, number, number, number]
}

const SHARED = {
  indirectChecks: 3,
  suspicionMult: 4,
  suspicionMaxTimeoutMult: 6,
  busyMs: 30_000,
  retransmitMult: 4,
  awarenessMax: 8,
  deadNodeReclaimMs: 30_000,
  reapAfterMs: 24 * 3_600_000,
  packetBytesMax: 1_400,
  queueMax: 4_096,
  memberMax: 20_000,
  burstPacketsPerSecond: 50,
  vsn: [1, 5, 2, 0, 0, 0],
} as const

const LAN: SwimConfig = {
  ...SHARED,
  probeIntervalMs: 1_000,
  probeTimeoutMs: 500,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  gossipToTheDeadMs: 30_000,
  pushPullIntervalMs: 30_000,
  streamTimeoutMs: 10_000,
}

/**
 * memberlist's DefaultLANConfig, DefaultWANConfig and DefaultLocalConfig. With `debug`, a process stays a member while
 * it is paused at a breakpoint.
 */
export const PROFILES: Readonly<Record<Profile, SwimConfig>> = {
  lan: LAN,
  wan: {
    ...SHARED,
    suspicionMult: 6,
    probeIntervalMs: 5_000,
    probeTimeoutMs: 3_000,
    gossipIntervalMs: 500,
    gossipNodes: 4,
    gossipToTheDeadMs: 60_000,
    pushPullIntervalMs: 60_000,
    streamTimeoutMs: 30_000,
  },
  local: {
    ...SHARED,
    indirectChecks: 1,
    suspicionMult: 3,
    probeIntervalMs: 1_000,
    probeTimeoutMs: 200,
    gossipIntervalMs: 100,
    gossipNodes: 3,
    gossipToTheDeadMs: 15_000,
    pushPullIntervalMs: 15_000,
    streamTimeoutMs: 1_000,
  },
  debug: { ...LAN, busyMs: 24 * 3_600_000 },
}

/**
 * The delegate protocol of the cluster's other nodes: plain memberlist, Serf, or an application's `[min, max,
 * current]`.
 */
export type DelegateProtocol = 'plain' | 'serf' | readonly [min: number, max: number, current: number]

/** The six version bytes for a delegate protocol. Serf refuses a node that does not declare its versions. */
export function versionsFor(delegate: DelegateProtocol): SwimConfig['vsn'] {
  if (delegate === 'plain') return [1, 5, 2, 0, 0, 0]
  if (delegate === 'serf') return [1, 5, 2, 2, 5, 4]
  if (!Array.isArray(delegate) || delegate.length !== 3) {
    throw invalidOption(
      `delegateProtocol ${String(delegate)} is invalid: use one of 'plain', 'serf', [min, max, current]`,
    )
  }
  const [min, max, current] = delegate
  const inByte = delegate.every((version) => Number.isInteger(version) && version >= 0 && version <= 255)
  if (!inByte || min > current || current > max) {
    throw invalidOption(`delegateProtocol [${delegate.join(', ')}] must be bytes with min <= current <= max`)
  }
  return [1, 5, 2, min, max, current]
}

type Tunable = Exclude<keyof SwimConfig, 'vsn'>
const TUNABLE: ReadonlySet<string> = new Set(Object.keys(PROFILES.lan).filter((key) => key !== 'vsn'))
const MAY_BE_ZERO: ReadonlySet<Tunable> = new Set(['indirectChecks', 'deadNodeReclaimMs', 'burstPacketsPerSecond'])
const WHOLE: ReadonlySet<Tunable> = new Set([
  'indirectChecks',
  'gossipNodes',
  'awarenessMax',
  'packetBytesMax',
  'queueMax',
  'memberMax',
])

/**
 * Returns the profile with `changes` applied. Throws an INVALID_OPTION error that names the field, the value and the
 * rule.
 */
export function resolveSwimConfig(profile: Profile, changes: Partial<SwimConfig> = {}): SwimConfig {
  const base = Object.hasOwn(PROFILES, profile) ? PROFILES[profile] : undefined
  if (base === undefined) throw invalidOption(`profile '${profile}' is invalid: use one of lan, wan, local, debug`)
  checkNames('tuning', changes, TUNABLE, invalidOption)
  const defined = Object.entries({ ...changes }).filter(([, value]) => value !== undefined)
  const config: SwimConfig = { ...base, ...Object.fromEntries(defined) }
  for (const [key, value] of Object.entries(config)) {
    if (key !== 'vsn') assertNumber(key as Tunable, value as number)
  }
  if (config.probeTimeoutMs >= config.probeIntervalMs) {
    throw invalidOption(
      `probeTimeoutMs (${config.probeTimeoutMs}) must be below probeIntervalMs (${config.probeIntervalMs})`,
    )
  }
  return config
}

function assertNumber(key: Tunable, value: number): void {
  const least = MAY_BE_ZERO.has(key) ? 0 : 1
  const isWhole = WHOLE.has(key)
  if (!Number.isFinite(value) || value < least || (isWhole && !Number.isInteger(value))) {
    const kind = isWhole ? 'a whole number' : 'a number'
    throw invalidOption(`${key} is ${String(value)}, it must be ${kind} of at least ${least}`)
  }
}
