/** Formats workloads and their outcomes for people. */
import type { Failure, Fleet } from './workload-fleet-plan.ts'
import { capacityPerMs, type Disturbance, durationMs, factorAt, type Workload } from './workload-plan.ts'
import type { Outcome } from './workload-run.ts'
import type { Tally } from './workload-verdict.ts'

const short = (value: number): number => Number(value.toPrecision(3))
const seconds = (ms: number): string => `${short(ms / 1_000)} s`

/** The values that a workload has in each dimension, for counting what a range of seeds covers. */
export function dimensionsOf(workload: Workload): Record<string, string[]> {
  return {
    loop: [workload.loop.kind],
    resource: [workload.resource],
    latency: [workload.distribution],
    timeout: [workload.hasDefaultTimeout ? 'default' : seconds(workload.timeoutMs)],
    callers: [`${workload.callers}`],
    instances: [`${workload.instances}`],
    topology: [workload.topology],
    repeats: [workload.repeats],
    'slow key': [workload.slowKey?.kind ?? 'none'],
    impatience: [workload.impatience?.kind ?? 'none'],
    disturbances: [`${workload.disturbances.length}`],
    disturbance: workload.disturbances.map(({ kind }) => kind),
  }
}

/** Describes a workload in one line. */
export function describeWorkload(workload: Workload): string {
  const { loop, resource, slowKey, topology, utilization, skipsCancelled, impatience } = workload
  const perSecond = short(1_000 * utilization * capacityPerMs(workload))
  return [
    `${loop.kind} loop, ${perSecond}/s${loop.kind === 'open' ? '' : `, period ${seconds(loop.periodMs)}`}`,
    `callers ${workload.callers}, instances ${workload.instances}`,
    topology === 'fan-out' ? `fan-out of ${workload.backendCalls}` : topology,
    resource === 'plain wait'
      ? resource
      : `${resource}, ${workload.slots} slots each, load ${utilization}${skipsCancelled ? ', skips cancelled calls' : ''}`,
    `latency ${short(workload.latencyMs)} ms ${workload.distribution}`,
    `timeout ${seconds(workload.timeoutMs)}${workload.hasDefaultTimeout ? ' (default)' : ''}`,
    ...(workload.repeats === 'default' ? [] : [workload.repeats]),
    ...(slowKey?.kind === 'slow' ? [`slow key, share ${slowKey.share}, ${slowKey.timeouts} timeouts`] : []),
    ...(slowKey?.kind === 'locked' ? [`locked key, share ${slowKey.share}, load ${slowKey.load}`] : []),
    ...(impatience ? [`${impatience.kind}, share ${impatience.share}, ${seconds(impatience.afterMs)}`] : []),
    ...workload.disturbances.map((each) => `${describeDisturbance(workload, each)} at ${seconds(each.atMs)}`),
    ...(workload.fleet === undefined ? [] : describeFleet(workload.fleet)),
  ].join('; ')
}

function describeFleet({ zones, crossZoneMs, linkMs, hasLocalInstance, isIdempotent, failures }: Fleet): string[] {
  return [
    isIdempotent ? 'idempotent' : 'not idempotent',
    `links ${linkMs} ms`,
    ...(zones > 0 ? [`${zones} zones, ${crossZoneMs} ms apart`] : []),
    ...(hasLocalInstance ? ['instance 0 is local'] : []),
    ...(failures.length === 0 ? ['no failure'] : failures.map(describeFailure)),
  ]
}

function describeFailure({ kind, instance, atMs, forMs, share, factor, warmUpCalls }: Failure): string {
  const isCold = kind === 'cold cache' || kind === 'late start'
  return [
    `instance ${instance}: ${kind}`,
    ...(isCold || kind === 'slow' || kind === 'slow errors' ? [`x${factor}`] : []),
    ...(['fast errors', 'slow errors', 'refusals', 'empty', 'hang'].includes(kind) ? [`(share ${share})`] : []),
    `at ${seconds(atMs)}`,
    isCold ? `for ${warmUpCalls} calls` : forMs === undefined ? 'lasting' : `for ${seconds(forMs)}`,
  ].join(' ')
}

function describeDisturbance(workload: Workload, each: Disturbance): string {
  if (each.kind === 'burst') return `burst of ${Math.ceil(each.workMs * capacityPerMs(workload))}`
  const length = each.forMs === undefined ? 'lasting' : `for ${seconds(each.forMs)}`
  if (each.kind === 'pause') return `pause of the ${each.of} ${length}`
  if (each.kind === 'cold start') return `cold start x${short(each.factor)} ${length}`
  const rise = each.riseMs > 0 ? ` over ${seconds(each.riseMs)}` : ''
  return `${each.kind} of ${each.of} x${short(each.factor)}${rise}, ${length}`
}

/** Describes the counts of one run. */
export function describeTally({ answered, failed, failedLate, medianMs, p99Ms }: Tally): string {
  const percent = ((100 * failed) / (answered + failed)).toFixed(1)
  return `${answered} answered (median ${seconds(medianMs)}, p99 ${seconds(p99Ms)}), ${failed} failed (${percent} %, ${failedLate} late)`
}

/**
 * Returns a table with one row for each timeout of the run. With a fleet, the table has 12 rows, and shows how often
 * the handler ran on each instance. A request is in the row in which it started.
 */
export function timeline(workload: Workload, runs: Record<string, readonly Outcome[]>): string {
  const row = (cells: (string | number)[]): string => cells.map((cell) => `${cell}`.padStart(9)).join('')
  const header = row(['from', 'traffic', 'latency'])
  const stepMs = workload.fleet === undefined ? workload.timeoutMs : durationMs(workload) / 12
  const instances = workload.fleet === undefined ? [] : [...Array(workload.instances).keys()]
  const perInstance = (cell: (instance: number) => string | number): string =>
    instances.map((each) => `${cell(each)}`.padStart(5)).join('')
  const width = 70 + 5 * instances.length
  const titles = row(['answered', 'failed', 'mean ms']) + perInstance((each) => `#${each}`)
  const columns = Object.keys(runs).map((name) => `${titles}  ${name}`.padEnd(width))
  const lines = [[header, ...columns].join(' |')]
  for (let fromMs = 0; fromMs < durationMs(workload); fromMs += stepMs) {
    const factors = (['traffic', 'latency'] as const).map(
      (of) => `x${short(factorAt(workload, of, fromMs + stepMs / 2))}`,
    )
    const cells = Object.values(runs).map((outcomes) => {
      const started = outcomes.filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + stepMs)
      const times = started.filter(({ error }) => error === undefined).map(({ tookMs }) => tookMs)
      const meanMs = times.length === 0 ? '' : Math.round(times.reduce((sum, ms) => sum + ms) / times.length)
      const errors = countEach(started.flatMap(({ error }) => error ?? []))
      const ranOn = started.flatMap((each) => each.ranOn ?? [])
      const calls = perInstance((instance) => ranOn.filter((each) => each === instance).length)
      return `${row([times.length, started.length - times.length, meanMs])}${calls}  ${errors}`.padEnd(width)
    })
    lines.push([row([seconds(fromMs), ...factors]), ...cells].join(' |'))
  }
  return lines.map((line) => line.trimEnd()).join('\n')
}

/** Lists each distinct value with the number of its occurrences. */
export function countEach(values: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const value of [...values].sort()) counts.set(value, (counts.get(value) ?? 0) + 1)
  return [...counts].map(([value, count]) => `${value}: ${count}`).join(', ')
}
