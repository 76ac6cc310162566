/** The counters of the application simulation. They show that a range of seeds has reached each limit and each fault. */
import { ENDPOINT_KINDS, type EndpointKind } from './app-plan.ts'

export const FAULTS = ['crash', 'freeze', 'partition', 'one-way cut', 'deploy'] as const
/** The moments at which a message is about to be sent or has just arrived. A fault can be aimed at each of them. */
export const MOMENTS = ['request', 'handler', 'reply', 'stream item', 'lease claim', 'lease confirmation'] as const
export type Moment = (typeof MOMENTS)[number]

const LIMITS = [
  'maxInFlight of a service',
  'maxInFlight of a subscriber',
  'held events',
  'retries of an event',
  'stream window',
  'deadline',
  'drain time',
  'quorum',
] as const

const SITUATIONS = [
  'fault: freeze until declared dead',
  'fault: overlapping shutdowns',
  'escaped: OVERLOADED of publish',
  'handler refused a call',
  'call refused with OVERLOADED',
  'call lost its connection after it ran',
  'call cancelled',
  'handler abandoned: local call',
  'handler abandoned: remote call',
  'handler abandoned: a later call succeeded',
  'handler abandoned: a call reached the deadline',
  'call hedged',
  'call with a key',
  'call kept in its zone',
  'one-way call',
  'event redelivered',
  'event handed over',
  'job repeated',
] as const

export const CALL_STYLES = ['plain call', 'hedged call', 'stream', 'one-way call'] as const
export type CallStyle = (typeof CALL_STYLES)[number]
const ROUTINGS = ['any version', 'compatible node', 'compatible contract', 'by name'] as const
export type Routing = (typeof ROUTINGS)[number]

const ROLLOUT_SITUATIONS = [
  'process replaced',
  'services replaced in place',
  'warning older-provider',
  'warning other-major',
  'wrong answer from any version: 0.x',
  'wrong answer from any version: 1.x',
  'no compatible instance: 0.x',
  'no compatible instance: 1.x',
  'call ran on both releases',
  'only the caller says idempotent: gained',
  'only the caller says idempotent: lost',
  'only the caller says idempotent: hedged',
  'only the caller says idempotent: no reply',
  'only the caller says idempotent: no method options',
] as const

export const HABITS = ['busy', 'idle', 'frozen', 'short-lived'] as const
export type Habit = (typeof HABITS)[number]
const ACCESSES = ['seeds', 'via'] as const
type Access = (typeof ACCESSES)[number]
const CLIENT_SITUATIONS = [
  'busy',
  'idle for minutes',
  'frozen between calls',
  'frozen during a call',
  'frozen during a refresh',
  'short-lived',
  'killed',
] as const
export type ClientSituation = (typeof CLIENT_SITUATIONS)[number]

/** The calls that a client and a member both make. */
export const PAIR_STYLES = [
  'two-way',
  'idempotent',
  'one-way',
  'server stream',
  'client stream',
  'all',
  'where',
  'key',
  'version',
  'compatible version',
  'missing version',
  'new method',
] as const
export type PairStyle = (typeof PAIR_STYLES)[number]
const CHANGES = [
  'deploy',
  'rollback',
  'services replaced in place',
  'node that has left still answers',
  'deleted pod',
  'small meta',
  'large meta',
  'lost host',
  'crash',
] as const

/** The differences between a client and a member that the guide lists. */
const DIFFERENCES = ['filter', 'all', 'key', 'lost host'] as const
export type Difference = (typeof DIFFERENCES)[number]

export type Counter =
  | `fault: ${(typeof FAULTS)[number]}`
  | `aimed at: ${Moment}`
  | `limit: ${(typeof LIMITS)[number]}`
  | `succeeded: ${EndpointKind}`
  | `escaped: error of ${EndpointKind}`
  | (typeof SITUATIONS)[number]
  | `rollout: fault with mixed releases: ${(typeof FAULTS)[number]}`
  | `rollout: reached the other release: ${CallStyle | Routing}`
  | `rollout: ${(typeof ROLLOUT_SITUATIONS)[number]}`
  | `client with ${Access}: ${ClientSituation}`
  | `oracle: ${(typeof CHANGES)[number]}`
  | `oracle: compared with ${Access}: ${PairStyle}`
  | `oracle: allowed difference: ${Difference}`

export const COUNTERS: readonly Counter[] = [
  ...FAULTS.map((fault) => `fault: ${fault}` as const),
  ...MOMENTS.map((moment) => `aimed at: ${moment}` as const),
  ...LIMITS.map((limit) => `limit: ${limit}` as const),
  ...ENDPOINT_KINDS.map((kind) => `succeeded: ${kind}` as const),
  ...ENDPOINT_KINDS.map((kind) => `escaped: error of ${kind}` as const),
  ...SITUATIONS,
  ...FAULTS.map((fault) => `rollout: fault with mixed releases: ${fault}` as const),
  ...[...CALL_STYLES, ...ROUTINGS].map((kind) => `rollout: reached the other release: ${kind}` as const),
  ...ROLLOUT_SITUATIONS.map((situation) => `rollout: ${situation}` as const),
  ...ACCESSES.flatMap((access) => CLIENT_SITUATIONS.map((each) => `client with ${access}: ${each}` as const)),
  ...CHANGES.map((change) => `oracle: ${change}` as const),
  ...ACCESSES.flatMap((access) => PAIR_STYLES.map((style) => `oracle: compared with ${access}: ${style}` as const)),
  ...DIFFERENCES.map((difference) => `oracle: allowed difference: ${difference}` as const),
]
export type Counts = Record<Counter, number>

export function emptyCounts(): Counts {
  return Object.fromEntries(COUNTERS.map((name) => [name, 0])) as Counts
}

export function addCounts(totals: Counts, counts: Counts): void {
  for (const name of COUNTERS) totals[name] += counts[name]
}
