/** The jobs that a simulation worker can run, and their results. */

import type { MassEventResult, MassEventRun } from '../../harness/sim/mass-start.js'
import { unreachable } from '../../src/base/errors.js'
import type { BalanceMetrics, BalanceRun } from '../scenarios/balance.js'
import type { GrowthMetrics, GrowthRun } from '../scenarios/growth.js'

export type Job =
  | { readonly kind: 'growth'; readonly run: GrowthRun }
  | { readonly kind: 'mass-start'; readonly run: MassEventRun }
  | { readonly kind: 'balance'; readonly run: BalanceRun }

export type JobResult =
  | { readonly kind: 'growth'; readonly metrics: GrowthMetrics }
  | { readonly kind: 'mass-start'; readonly metrics: MassEventResult }
  | { readonly kind: 'balance'; readonly metrics: BalanceMetrics }

export interface SimRequests {
  run(job: Job): Promise<JobResult>
}

/** Describes a job for the progress line. */
export function describeJob(job: Job): string {
  switch (job.kind) {
    case 'growth': {
      const { nodes, lossRate, seed } = job.run
      return `${nodes} nodes, ${lossRate * 100} % loss, seed ${seed}`
    }
    case 'mass-start': {
      const { event, nodes, speed, seed } = job.run
      return `${nodes} nodes, ${event}, speed ${speed}, seed ${seed}`
    }
    case 'balance':
      return `${job.run.situation}: ${job.run.policy}, seed ${job.run.seed}`
    default:
      return unreachable(job)
  }
}
