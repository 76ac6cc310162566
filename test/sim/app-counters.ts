/** The counters of the application simulation. They show that a range of seeds has reached each limit and each fault. */
import { ENDPOINT_KINDS, type EndpointKind } from './app-plan.js'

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
const ROUTINGS = ['default', 'compatible node', 'compatible contract', 'by name'] as const
export type Routing = (typeof ROUTINGS)[number]

const ROLLOUT_SITUATIONS = [
  'process replaced',
  'services replaced in place',
  'warning older-provider',
  'warning other-major',
  'wrong answer by default: 0.x',
  'wrong answer by default: 1.x',
  'no compatible instance: 0.x',
  'no compatible instance: 1.x',
  'call ran on both releases',
  'only the caller says idempotent: gained',
  'only the caller says idempotent: lost',
  'only the caller says idempotent: hedged',
  'only the caller says idempotent: no reply',
  'only the caller says idempotent: no method options',
] as const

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
]
export type Counts = Record<Counter, number>

export function emptyCounts(): Counts {
  return Object.fromEntries(COUNTERS.map((name) => [name, 0])) as Counts
}

export function addCounts(totals: Counts, counts: Counts): void {
  for (const name of COUNTERS) totals[name] += counts[name]
}
