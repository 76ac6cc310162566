/** Describes a generated program that meets a fault, and what one run of that program observes. */
import type { HealthCheckOptions } from '../../../../src/index.ts'
import type { Program as Application, Traffic } from '../../dependencies/program.ts'

export type DatabaseFault = 'hangs' | 'refuses' | 'throws' | 'slow'

/** The fault of a program. It begins at time 0, and all other times are relative to it. */
export interface Incident {
  /** A `partition` isolates the calling node twice. Every other kind affects instances of the sick service. */
  readonly kind: DatabaseFault | 'crash' | 'freeze' | 'restart' | 'deploy' | 'partition'
  readonly scope: 'one instance' | 'all instances'
  /** How long the fault lasts. In a deploy, this is how long each old process runs beside its replacement. */
  readonly durationMs: number
}

/** Calls of one method that start at random times within a period. */
export interface Flow extends Traffic {
  readonly fromMs: number
  readonly untilMs: number
}

export interface HealthCheck extends Omit<HealthCheckOptions, 'check'> {
  readonly target: 'database' | 'own service'
}

export interface FaultProgram {
  readonly seed: number
  readonly scenario: string
  /** The services and their methods. `incident` and `flows` take the place of its fault and its traffic. */
  readonly application: Application
  readonly incident: Incident
  readonly flows: readonly Flow[]
  /** The health check of the sick service. */
  readonly healthCheck: HealthCheck | undefined
  /** How long a replacement process needs to connect to its database, and what a query does until then. */
  readonly coldStart: { readonly durationMs: number; readonly fault: DatabaseFault }
  /** The share of the sick service's requests that outlast their timeout on any instance. */
  readonly overdueShare: number
}

export interface CallOutcome {
  readonly flow: Flow
  readonly atMs: number
  readonly latencyMs: number
  readonly errorCode: string | undefined
}

export interface RunResult {
  readonly calls: CallOutcome[]
  /** What no fault excuses, such as an unhandled rejection or a repeated call that is not idempotent. */
  readonly violations: Set<string>
}

/** The time between the two partitions of the calling node. */
export const RECONNECTED_MS = 6_000

/** Returns when the cause of the incident has ended. */
export function endOf({ kind, durationMs }: Incident): number {
  return kind === 'partition' ? 2 * durationMs + RECONNECTED_MS : durationMs
}

/** Names the features of a program, so that a sweep can show that it has used each of them. */
export function featuresOf({ scenario, incident, flows, healthCheck, overdueShare }: FaultProgram): Set<string> {
  return new Set([
    `scenario: ${scenario}`,
    `fault: ${incident.kind}`,
    `health check: ${healthCheck?.target ?? 'none'}`,
    ...flows.map(({ policy = 'default' }) => `policy: ${policy}`),
    ...(flows.some(({ hedgeMs }) => hedgeMs !== undefined) ? ['hedging'] : []),
    ...(flows.some(({ usesSignal }) => usesSignal) ? ['signals'] : []),
    ...(overdueShare > 0 ? ['overdue requests'] : []),
  ])
}
