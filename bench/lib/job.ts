/** The jobs that a simulation worker can run, and their results. */

import type { MassEventResult, MassEventRun } from '../../harness/sim/mass-start.ts'
import type { PodEventRun } from '../../harness/sim/pod-events.ts'
import { unreachable } from '../../src/base/errors.ts'
import type { BalanceMetrics, BalanceRun } from '../scenarios/balance.ts'
import type { GrowthMetrics, GrowthRun } from '../scenarios/growth.ts'

export type Job =
  | { readonly kind: 'growth'; readonly run: GrowthRun }
  | { readonly kind: 'mass-start'; readonly run: MassEventRun | PodEventRun }
  | { readonly kind: 'balance'; readonly run: BalanceRun }

export type JobResult =
  | { readonly kind: 'growth'; readonly metrics: GrowthMetrics }
  | { readonly kind: 'mass-start'; readonly metrics: MassEventResult }
  | { readonly kind: 'balance'; readonly metrics: BalanceMetrics }

export interface SimRequests {
  run(job: Job): Promise<JobResult>
}

/** Names the event and its conditions, as in `start, speed 0.5` or `scale-up, 100m, dns`. */
export function describeMassEvent(run: MassEventRun | PodEventRun): string {
  return 'speed' in run ? `${run.event}, speed ${run.speed}` : `${run.event}, ${run.millicores}m, ${run.discovery}`
}

/** Describes a job for the progress line. */
export function describeJob(job: Job): string {
  switch (job.kind) {
    case 'growth': {
      const { nodes, lossRate, seed } = job.run
      return `${nodes} nodes, ${lossRate * 100} % loss, seed ${seed}`
    }
    case 'mass-start':
      return `${job.run.nodes} nodes, ${describeMassEvent(job.run)}, seed ${job.run.seed}`
    case 'balance':
      return `${job.run.situation}: ${job.run.policy}, seed ${job.run.seed}`
    default:
      return unreachable(job)
  }
}
