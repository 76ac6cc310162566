/**
 * The `balance` suite. It compares the selection policies on services whose instances differ, in virtual time and in
 * one scenario with real processes.
 */
import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.ts'
import type { Job } from '../lib/job.ts'
import { type BenchOptions, seedsOr } from '../lib/options.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import { type BalanceMetrics, POLICIES, type Policy, SITUATIONS, type Situation } from '../scenarios/balance.ts'
import { runRealBalance } from '../scenarios/real-balance.ts'

export const balanceSuite: Suite = {
  name: 'balance',
  description: 'simulated and real: load balancing with slow, failing and new instances, zones and streams',
  plan: (options) => ({ steps: jobsFor(options).length + 1, seconds: options.quick ? 50 : 180 }),
  run: runBalanceSuite,
}

/** The durations are long enough for calls that are 150 times slower than normal. */
const MEASURED_MS: Readonly<Record<Situation, number>> = {
  'one slow': 20_000,
  'one fails': 60_000,
  'one new': 10_000,
  'uneven callers': 10_000,
  'varied times': 20_000,
  zones: 6_000,
  'slow zone': 30_000,
  'failing zone': 30_000,
  'one busy zone': 20_000,
  'idle nodes in a zone': 6_000,
  'idle streams': 6_000,
}
const QUICK_MS = 2_000
/** The additional columns of each situation, besides throughput, latency and failures. */
const EXTRA_COLUMNS: Partial<Record<Situation, readonly (readonly [column: string, field: keyof BalanceMetrics])[]>> = {
  'one slow': [
    ['to the slow one', 'toAffected'],
    ['of the rate before', 'kept'],
  ],
  'one fails': [['to the failing one', 'toAffected']],
  'one new': [['to the new one', 'toAffected']],
  zones: [['left the zone', 'leftZone']],
  'slow zone': [['to the slow zone', 'toAffected']],
  'failing zone': [['to the failing zone', 'toAffected']],
  'one busy zone': [['left the zone', 'leftZone']],
  'idle nodes in a zone': [['left the zone', 'leftZone']],
  'idle streams': [['to the instance without streams', 'toAffected']],
}

/** The targets for the default policy. It must also come close to the best policy in each situation. */
const TARGETS: Partial<
  Record<Situation, readonly (readonly [field: keyof BalanceMetrics, least: number, most: number])[]>
> = {
  'one slow': [['kept', 0.9, Number.POSITIVE_INFINITY]],
  'one fails': [['failed', 0, 0.03]],
  zones: [
    ['busiest', 0, 1.2],
    ['leftZone', 0, 0.08],
  ],
  'slow zone': [['toAffected', 0, 0.03]],
  'failing zone': [['failed', 0, 0.03]],
  'one busy zone': [['failed', 0, 0]],
  'idle nodes in a zone': [['leftZone', 0, 0.02]],
  'idle streams': [['busiest', 0, 1.2]],
}
const BEST_MARGIN = 0.05
/** A busy zone keeps its calls until they begin to queue, so its p99 cannot match a policy that ignores zones. */
const BUSY_ZONE_P99_MARGIN = 0.5

function jobsFor(options: BenchOptions): Job[] {
  const { quick } = options
  return seedsOr(options, quick ? 1 : 3).flatMap((each) =>
    SITUATIONS.flatMap((situation) =>
      POLICIES.map((policy): Job => {
        const measuredMs = quick ? QUICK_MS : MEASURED_MS[situation]
        return { kind: 'balance', run: { situation, policy, measuredMs, seed: each } }
      }),
    ),
  )
}

async function runBalanceSuite(bench: Bench): Promise<void> {
  const jobs = jobsFor(bench.options)
  await runBenchJobs(bench, jobs, { isOptional: () => true, report: (answers) => report(bench, jobs, answers) })
  bench.step('real processes: one slow')
  await bench.attempt('real processes', () => runRealBalance(bench))
}

function report(bench: Bench, jobs: readonly Job[], answers: JobResults): void {
  const runs = resultsOf(jobs, answers, 'balance').map(({ job, answer }) => ({ ...job.run, metrics: answer.metrics }))
  for (const { situation, policy, metrics } of runs) {
    const cell = { table: `Virtual time, ${situation}`, row: policy }
    bench.record({ ...cell, column: 'answered', unit: '/s', better: 'higher', value: metrics.perSecond })
    bench.record({ ...cell, column: 'p50', unit: 'ms', better: 'lower', value: metrics.p50Ms })
    bench.record({ ...cell, column: 'p99', unit: 'ms', better: 'lower', value: metrics.p99Ms })
    for (const [column, field] of [['failed', 'failed'], ...(EXTRA_COLUMNS[situation] ?? [])] as const) {
      const better = field === 'kept' ? 'higher' : 'lower'
      bench.record({ ...cell, column, unit: '%', better, value: 100 * metrics[field] })
    }
    bench.record({ ...cell, column: 'busiest / mean', unit: '', better: 'lower', value: metrics.busiest })
  }
  if (!bench.options.quick) for (const situation of SITUATIONS) checkTargets(bench, situation, runs)
  bench.note(
    '\nVirtual time: real nodes, whose handlers have limited concurrency. Latency counts from the start of each call.',
  )
  if (bench.options.check && !bench.options.quick) bench.note(describeTargets())
}

function describeTargets(): string {
  const bounds = Object.entries(TARGETS).flatMap(([situation, targets]) =>
    targets.map(([field, min, max]) => `  ${situation}: ${field} ${min > 0 ? `at least ${min}` : `at most ${max}`}`),
  )
  return [
    `Targets for the default policy: throughput and p99 within ${100 * BEST_MARGIN} % of the best policy (p99 with one busy zone:`,
    `${100 * BUSY_ZONE_P99_MARGIN} %), and these ratios:`,
    ...bounds,
  ].join('\n')
}

interface Run {
  readonly situation: Situation
  readonly policy: Policy
  readonly metrics: BalanceMetrics
}

/** Reports each target that the default policy misses, using the medians over all seeds. */
function checkTargets(bench: Bench, situation: Situation, runs: readonly Run[]): void {
  const median = (policy: Policy, field: keyof BalanceMetrics): number => {
    const own = runs.filter((run) => run.situation === situation && run.policy === policy)
    return summarize(own.map(({ metrics }) => metrics[field])).median
  }
  const known = POLICIES.filter((policy) => !Number.isNaN(median(policy, 'perSecond')))
  if (!known.includes('default')) {
    bench.note(`NOT MEASURED before the suite ended (see --patient): ${situation}`)
    return
  }
  const best = {
    perSecond: Math.max(...known.map((policy) => median(policy, 'perSecond'))),
    p99Ms: Math.min(...known.map((policy) => median(policy, 'p99Ms'))),
  }
  const targets = [
    ['perSecond', best.perSecond * (1 - BEST_MARGIN), Number.POSITIVE_INFINITY],
    ['p99Ms', 0, best.p99Ms * (1 + (situation === 'one busy zone' ? BUSY_ZONE_P99_MARGIN : BEST_MARGIN))],
    ...(TARGETS[situation] ?? []),
  ] as const
  for (const [field, min, max] of targets) {
    const value = median('default', field)
    if (!(value >= min && value <= max))
      bench.missTarget(`${situation}: ${field} ${value} is outside the target range ${min} to ${max}`)
  }
}
