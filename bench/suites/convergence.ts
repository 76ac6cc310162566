/**
 * The `convergence` suite. It measures how fast real processes on loopback learn of each kind of event, and what each
 * event costs a process.
 */

import { networkMissing } from '../../harness/switched-hosts.ts'
import { seededRandom } from '../../src/base/random.ts'
import { type ClusterParts, ProcessCluster } from '../lib/cluster.ts'
import { repeatsOr } from '../lib/options.ts'
import { PropagationTimes } from '../lib/propagation.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import * as scenario from '../scenarios/convergence.ts'
import { runPartition } from '../scenarios/partition.ts'

const UPDATE_ROWS = [
  'cold start: sees all',
  'join',
  'new process: services listed',
  'service provided',
  'service provided: called from',
  'service meta changed',
  'service paused',
  'service withdrawn',
  'graceful leave',
]
const FAILURE_ROWS = [
  'kill -9: dead',
  'freeze: suspected',
  'resume: alive again',
  'host unreachable: dead',
  'partition: other half dead',
  'heal: other half alive',
]
/** The number of progress steps in the life cycle of one new node. */
const LIFE_STEPS = 6
const COLD_STARTS_MAX = 3
/** Nodes send fewer probes after the cluster has been idle for some time. */
const REST_MS = 45_000
const AT_REST = 'quiet for 45 s'

export const convergenceSuite: Suite = {
  name: 'convergence',
  description: 'real processes: cold start, join, leave, kill, stop, services, partition',
  plan: ({ quick, repeats }) => ({ steps: repeats * (LIFE_STEPS + 7) + 7, seconds: quick ? 40 : 210 }),
  run: runConvergence,
}

async function runConvergence(bench: Bench): Promise<void> {
  const { options, owner } = bench
  const { nodes, quick, seed, profile } = options
  const parts: ClusterParts = { file: await bench.program('node'), owner, options }
  const random = seededRandom(seed)
  const propagation = new PropagationTimes(bench, `Time until processes know, ${nodes} processes, profile ${profile}`)
  const sink = sinkOf(bench, propagation)
  const repeats = Array.from({ length: options.repeats }, (_, i) => i)
  bench.atEnd(() => {
    propagation.chart(`Propagation of updates, ${nodes} processes`, UPDATE_ROWS, 'log')
    propagation.chart(`Failure detection and recovery, ${nodes} processes`, FAILURE_ROWS, 'linear')
  })
  const cluster = await coldStarts(parts, bench, sink)
  const killed = new Set<string>()
  try {
    for (const _ of repeats) await bench.attempt('quiet', () => scenario.idleCost(cluster, 'quiet', sink))
    if (!quick) {
      bench.step(AT_REST)
      await new Promise((resolve) => setTimeout(resolve, REST_MS))
      for (const _ of repeats) await bench.attempt(AT_REST, () => scenario.idleCost(cluster, AT_REST, sink))
    }
    for (const i of repeats) {
      if (i > 0 && bench.isOverBudget()) break
      await bench.attempt('life cycle of a new node', () => scenario.lifeCycle(cluster, nodes, sink))
      await bench.attempt('services of a new node', () => scenario.newServices(cluster, random, sink))
    }
    for (const i of repeats.slice(0, repeatsOr(options, quick ? 1 : options.repeats))) {
      if (i > 0 && bench.isOverBudget()) break
      const onVictim = (name: string): void => void killed.add(name)
      await bench.attempt('kill', () => scenario.kill(cluster, random, sink, onVictim))
      await bench.attempt('freeze', () => scenario.freezeAndResume(cluster, random, sink))
    }
    const value = scenario.falseDeaths(cluster.workers, killed)
    bench.record({ table: 'False deaths', row: 'dead events', column: 'all', unit: '', better: 'lower', value })
    if (value > 0) bench.miss(`${value} dead events for live processes`)
  } finally {
    await cluster.stop()
  }
  await partitions(parts, bench, sink)
  bench.note('\nEach event starts when all gossip queues are empty, or after waiting 15 s for that.')
  bench.note(
    'Packets and bytes are the UDP payload that one process sends per second, without headers or TCP. "quiet" is',
  )
  bench.note('measured over 2 s, and an event until the gossip queues are empty again. Loopback loses no packets.')
}

/** Measures several cold starts, and returns the last cluster for the other scenarios. */
async function coldStarts(parts: ClusterParts, bench: Bench, sink: scenario.ConvergenceSink): Promise<ProcessCluster> {
  const { nodes, quick, repeats } = bench.options
  for (let left = repeatsOr(bench.options, quick ? 1 : Math.min(repeats, COLD_STARTS_MAX)); ; left--) {
    const cluster = new ProcessCluster(parts)
    await scenario.coldStart(cluster, nodes, sink)
    if (left <= 1) return cluster
    await cluster.stop()
  }
}

async function partitions(parts: ClusterParts, bench: Bench, sink: scenario.ConvergenceSink): Promise<void> {
  if (bench.options.quick) return bench.note('\nPartition and heal are left out by --quick.')
  const missing = networkMissing()
  if (missing !== undefined) return bench.note(`\nPARTITION NOT MEASURED: ${missing}`)
  const { nodes, repeats } = bench.options
  for (let i = 0; i < repeats && (i === 0 || !bench.isOverBudget()); i++)
    await bench.attempt('partition', () => runPartition(parts, nodes, sink))
}

function sinkOf(bench: Bench, propagation: PropagationTimes): scenario.ConvergenceSink {
  const cost = 'Cost for a process'
  return {
    step: bench.step,
    miss: bench.miss,
    propagation: (row, times) => propagation.add(row, times),
    duration: (row, value) =>
      bench.record({ table: 'In the process itself', row, column: 'took', unit: 'ms', better: 'lower', value }),
    cost: (row, { packetsPerSecond, bytesPerSecond, cpuMsPerSecond, rssBytes }) => {
      const add = (column: string, unit: string, value: number): void =>
        bench.record({ table: cost, row, column, unit, better: 'lower', value })
      add('packets', '/s', packetsPerSecond)
      add('bytes', 'B/s', bytesPerSecond)
      add('processor', 'ms/s', cpuMsPerSecond)
      add('memory', 'MB', rssBytes / 1e6)
    },
  }
}
