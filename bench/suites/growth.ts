/**
 * The `growth` suite. It simulates clusters of several sizes at several packet loss rates, and reports
 * convergence times and false deaths.
 */
import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.ts'
import type { Job } from '../lib/job.ts'
import { type BenchOptions, repeatsOr } from '../lib/options.ts'
import { PropagationTimes } from '../lib/propagation.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { Line } from '../report/result.ts'
import type { GrowthMetrics, GrowthRun } from '../scenarios/growth.ts'

const LOSS_RATES = [0, 0.1, 0.25, 0.4]
/** The approximate fraction of probes of a live node that fail at each loss rate, despite indirect and TCP probes. */
const FAILED_PROBES: Readonly<Record<number, number>> = { 0: 0, 0.1: 0.0015, 0.25: 0.06, 0.4: 0.25 }
/**
 * Every failed probe causes a suspicion and a refutation that all nodes gossip. Above this value of nodes² × failed
 * probes, one virtual second takes many real seconds.
 */
const STORM = 6_000
/** From this size on, simulating failure detection under packet loss exceeds the suite's time budget. */
const NO_FAILURE_DETECTION_FROM = 1_000
/** By default, larger clusters run with only one seed, to save time. */
const REPEATED_UP_TO = 100
/** A run kills or stalls five nodes, and needs others to observe that. */
const NODES_MIN = 10

const NOTES = [
  '\nThe real protocol code runs in virtual time. Packets take 0.5 to 1.5 ms, and TCP retransmits. Each event starts',
  'with empty gossip queues, and packets are lost until all nodes have seen it. If that takes over 120 s, "all" is omitted.',
  'Cold start and partition run with up to 100 nodes. Larger clusters start with full member lists and queues of 16.',
  'A third of the hosts is lost at once in clusters of up to 200 nodes. The time runs until a node has declared all of them dead.',
  'Up to 100 nodes, every node has 1 to 15 services of up to 80 methods. In larger clusters, 20 nodes have such services.',
  'A new process provides its services as soon as it has joined, and the time runs until a node lists all of them.',
  'The bytes of a join cover 3 s: the UDP payload of all nodes beyond idle traffic, and all TCP payload to and from the new node.',
  'Kills are skipped where loss causes a storm of suspicions (300 nodes at 40 %, 1,000 from 10 %), which is slow to simulate.',
  'A false death is a live, reachable member that was declared dead. Each member counts at most once per minute.',
]

export const growthSuite: Suite = {
  name: 'growth',
  description: 'simulated: convergence and false deaths with 30 to 1,000 nodes and 0 to 40 % packet loss',
  plan: (options) => ({ steps: growthRuns(options).length, seconds: options.quick ? 15 : 260 }),
  run: (bench) => runSizes(bench, growthRuns(bench.options)),
}

function growthRuns(options: BenchOptions): GrowthRun[] {
  const { quick, seed, repeats, explicit } = options
  const run = (nodes: number, lossRate: number, i: number): GrowthRun => {
    const small = nodes <= REPEATED_UP_TO
    return {
      nodes,
      lossRate,
      seed: seed + i,
      lifeCycles: small ? 2 : 1,
      kills: small ? 2 : 1,
      ...partsOf(nodes, lossRate),
    }
  }
  // The longest jobs come first, so that the workers finish together. Additional seeds come last, and run only if time
  // remains.
  const usualSizes = quick ? [100, 30] : [1_000, 300, 100, 30]
  const sizes = explicit.simulated === undefined ? usualSizes : [Math.max(NODES_MIN, explicit.simulated)]
  const rates = quick ? [0, 0.25] : LOSS_RATES.toReversed()
  const seedsOf = (nodes: number): number => repeatsOr(options, quick || nodes > REPEATED_UP_TO ? 1 : repeats)
  return Array.from({ length: repeats }, (_, i) =>
    sizes.filter((nodes) => i < seedsOf(nodes)).flatMap((nodes) => rates.map((rate) => run(nodes, rate, i))),
  ).flat()
}

function partsOf(nodes: number, lossRate: number): Pick<GrowthRun, 'failureDetection' | 'partition' | 'coldStart'> {
  const isSmall = nodes <= REPEATED_UP_TO
  const isStormy = nodes * nodes * (FAILED_PROBES[lossRate] ?? 1) > STORM
  const failureDetection = !isStormy && (lossRate === 0 || nodes < NO_FAILURE_DETECTION_FROM)
  return { failureDetection, partition: isSmall, coldStart: isSmall }
}

function jobOf(run: GrowthRun): Job {
  return { kind: 'growth', run }
}

async function runSizes(bench: Bench, runs: readonly GrowthRun[]): Promise<void> {
  const jobs = runs.map(jobOf)
  const isOptional = (job: Job): boolean =>
    job !== jobs[0] && job.kind === 'growth' && isOptionalRun(job.run, bench.options)
  // A cluster with thousands of nodes needs all the memory of the machine.
  const processes = runs.some(({ nodes }) => nodes > 1_000) ? 1 : bench.options.jobs
  await runBenchJobs(bench, jobs, { processes, isOptional, report: (answers) => report(bench, runs, answers) })
}

function report(bench: Bench, runs: readonly GrowthRun[], answers: JobResults): void {
  const jobs = runs.map(jobOf)
  const found = resultsOf(jobs, answers, 'growth').map(({ job, answer }) => ({ run: job.run, metrics: answer.metrics }))
  const missing = runs.filter((run, i) => answers[i] === undefined && run.seed === bench.options.seed)
  for (const { nodes, lossRate } of missing)
    bench.note(`\nNOT MEASURED before the suite ended (see --patient): ${nodes} nodes at ${lossRate * 100} % loss`)
  for (const lossRate of LOSS_RATES) reportRate(bench, lossRate, found)
  drawFalseDeaths(bench, found)
  for (const line of NOTES) bench.note(line)
}

/** Additional seeds and the largest clusters run only while the time budget lasts. */
function isOptionalRun({ nodes, seed }: GrowthRun, options: BenchOptions): boolean {
  return seed !== options.seed || nodes === 1_000
}

interface FinishedRun {
  readonly run: GrowthRun
  readonly metrics: GrowthMetrics
}

function reportRate(bench: Bench, lossRate: number, all: readonly FinishedRun[]): void {
  const mine = all.filter(({ run }) => run.lossRate === lossRate).sort((a, b) => a.run.nodes - b.run.nodes)
  if (mine.length === 0) return
  const loss = `${lossRate * 100} % loss`
  const spreads = new PropagationTimes(bench, `Time until nodes know, ${loss} (virtual)`, true)
  const events = [...new Set(mine.flatMap(({ metrics }) => metrics.spreads.map(({ event }) => event)))]
  for (const event of events) {
    for (const { run, metrics } of mine) {
      for (const one of metrics.spreads) if (one.event === event) spreads.add(`${event}, ${run.nodes} nodes`, one.times)
    }
  }
  for (const { run, metrics } of mine) recordCost(bench, loss, run.nodes, metrics)
  const x = { title: 'nodes', scale: 'log' } as const
  const lines = events.map((event) => growthOf(event, mine)).filter(({ points }) => points.length > 0)
  const y = { title: 'ms until convergence', scale: 'log' } as const
  bench.chart({ title: `Convergence time by cluster size, ${loss}`, kind: 'lines', x, y, lines })
  const largest = mine.at(-1)?.run.nodes ?? 0
  const rows = events.map((event) => `${event}, ${largest} nodes`)
  spreads.chart(`Propagation over time, ${largest} nodes, ${loss}`, rows, 'log')
}

/**
 * Returns, by cluster size, the median time until the last node observed the event. Repeats in which a node timed out
 * are omitted.
 */
function growthOf(event: string, all: readonly FinishedRun[]): Line {
  const sizes = [...new Set(all.map(({ run }) => run.nodes))]
  const points = sizes.flatMap((nodes): [number, number][] => {
    const times = all
      .filter(({ run }) => run.nodes === nodes)
      .flatMap(({ metrics }) => metrics.spreads.filter((one) => one.event === event && !one.times.includes(undefined)))
      .map((one) => Math.max(...(one.times as number[])))
    return times.length === 0 ? [] : [[nodes, summarize(times).median]]
  })
  return { name: event, points }
}

function recordCost({ record }: Bench, loss: string, nodes: number, metrics: GrowthMetrics): void {
  const { quiet, falseDeaths, nodeHours, cpuSeconds, rssBytes } = metrics
  for (const { services, bytes } of metrics.joinBytes) {
    const join = { table: 'Bytes that one join costs the whole cluster', row: `${nodes} nodes`, column: services }
    record({ ...join, unit: 'MB', better: 'lower', value: bytes / 1e6 })
  }
  const cell = { table: 'Cost, and false deaths', row: `${nodes} nodes, ${loss}`, better: 'lower' } as const
  record({ ...cell, column: 'packets, quiet', unit: '/s', value: quiet.packets })
  record({ ...cell, column: 'bytes, quiet', unit: 'B/s', value: quiet.bytes })
  record({ ...cell, column: 'false deaths', unit: '/node-hour', value: falseDeaths / nodeHours })
  record({ ...cell, column: 'node-hours', unit: '', better: 'neither', value: nodeHours })
  record({ ...cell, column: 'simulated in', unit: 's CPU', value: cpuSeconds })
  record({ ...cell, column: 'memory', unit: 'MB', value: rssBytes / 1e6 })
}

function drawFalseDeaths(bench: Bench, all: readonly FinishedRun[]): void {
  const rates = LOSS_RATES.filter((rate) => all.some(({ run }) => run.lossRate === rate))
  const sizes = [...new Set(all.map(({ run }) => run.nodes))].sort((a, b) => a - b)
  const lines = sizes.map((nodes): Line => {
    const points = rates.flatMap((rate, i): [number, number][] => {
      const mine = all.filter(({ run }) => run.nodes === nodes && run.lossRate === rate)
      const hours = mine.reduce((sum, { metrics }) => sum + metrics.nodeHours, 0)
      return hours === 0 ? [] : [[i, mine.reduce((sum, { metrics }) => sum + metrics.falseDeaths, 0) / hours]]
    })
    return { name: `${nodes} nodes`, points }
  })
  if (lines.length === 0) return
  bench.chart({
    title: 'False deaths per node-hour, by packet loss',
    kind: 'bars',
    x: { title: '', scale: 'linear' },
    y: { title: '/node-hour', scale: 'linear' },
    groups: rates.map((rate) => `${rate * 100} %`),
    lines,
  })
}
