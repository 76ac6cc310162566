/** The jobs that a simulation worker can run, and their results. */

import type { MassEventResult, MassEventRun } from '../../harness/sim/mass-start.js'
import type { BalanceMetrics, BalanceRun } from '../scenarios/balance.js'
import type { GrowthMetrics, GrowthRun } from '../scenarios/growth.js'
import type { IntervalMetrics, LifeguardRun, ThresholdMetrics } from '../scenarios/lifeguard.js'
import type { BootMetrics, IdleMetrics } from '../scenarios/sim.js'

export type Job =
  | { readonly kind: 'boot'; readonly nodes: number; readonly lossRate: number; readonly seed: number }
  | { readonly kind: 'quiet'; readonly nodes: number; readonly slices: number; readonly seed: number }
  | { readonly kind: 'growth'; readonly run: GrowthRun }
  | { readonly kind: 'mass-start'; readonly run: MassEventRun }
  | { readonly kind: 'balance'; readonly run: BalanceRun }
  | { readonly kind: 'interval'; readonly run: LifeguardRun }
  | { readonly kind: 'threshold'; readonly run: LifeguardRun }

export type JobResult =
  | { readonly kind: 'boot'; readonly metrics: BootMetrics }
  | { readonly kind: 'quiet'; readonly metrics: IdleMetrics }
  | { readonly kind: 'growth'; readonly metrics: GrowthMetrics }
  | { readonly kind: 'mass-start'; readonly metrics: MassEventResult }
  | { readonly kind: 'balance'; readonly metrics: BalanceMetrics }
  | { readonly kind: 'interval'; readonly metrics: IntervalMetrics }
  | { readonly kind: 'threshold'; readonly metrics: ThresholdMetrics }

export interface SimRequests {
  run(job: Job): Promise<JobResult>
}

/** Describes a job for the progress line. */
export function describeJob(job: Job): string {
  switch (job.kind) {
    case 'boot':
      return `boot of ${job.nodes} nodes, ${job.lossRate * 100} % loss`
    case 'quiet':
      return `${job.nodes} nodes at rest`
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
    default: {
      const { detector, concurrent, durationMs, intervalMs } = job.run
      return `${job.kind}: ${detector}, ${concurrent} blocked for ${durationMs} ms every ${durationMs + intervalMs} ms`
    }
  }
}
