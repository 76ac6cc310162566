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

export type Counter =
  | `fault: ${(typeof FAULTS)[number]}`
  | `aimed at: ${Moment}`
  | `limit: ${(typeof LIMITS)[number]}`
  | `succeeded: ${EndpointKind}`
  | `escaped: error of ${EndpointKind}`
  | (typeof SITUATIONS)[number]

export const COUNTERS: readonly Counter[] = [
  ...FAULTS.map((fault) => `fault: ${fault}` as const),
  ...MOMENTS.map((moment) => `aimed at: ${moment}` as const),
  ...LIMITS.map((limit) => `limit: ${limit}` as const),
  ...ENDPOINT_KINDS.map((kind) => `succeeded: ${kind}` as const),
  ...ENDPOINT_KINDS.map((kind) => `escaped: error of ${kind}` as const),
  ...SITUATIONS,
]
export type Counts = Record<Counter, number>

export function emptyCounts(): Counts {
  return Object.fromEntries(COUNTERS.map((name) => [name, 0])) as Counts
}

export function addCounts(totals: Counts, counts: Counts): void {
  for (const name of COUNTERS) totals[name] += counts[name]
}
