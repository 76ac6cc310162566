/**
 * The `stops` suite. A random quarter of the processes is stalled in each turn, alternately by SIGSTOP and by CPU-bound
 * work. No process may be declared dead.
 */
import { type Random, seededRandom, shuffle } from '../../src/base/random.js'
import { machineMs } from '../lib/clock.js'
import { ProcessCluster } from '../lib/cluster.js'
import type { Bench, Suite } from '../lib/suite.js'
import type { Worker } from '../lib/worker-process.js'
import { observe, SETTLED_MS } from '../scenarios/convergence.js'

const START_LIMIT_MS = 60_000
const TURN_MS = { least: 2_000, most: 20_000 }
const REST_MS = 1_000
/** A busy process handles events only briefly between two long computations. */
const BUSY = { blockedMs: 1_900, periodMs: 2_000 }
/** A suspicion about a stalled process may still reach some nodes this long after the stall. */
const PROPAGATION_MS = 5_000

interface Stall {
  readonly name: string
  readonly from: number
  readonly until: number
}

export const stopsSuite: Suite = {
  name: 'stops',
  description: 'real processes: false deaths while a quarter of them is suspended or busy (one minute per repeat)',
  plan: (options) => ({ steps: 1 + turnsAbout(options.repeats), seconds: 20 + 60 * options.repeats }),
  run: runStops,
}

function turnsAbout(minutes: number): number {
  return Math.ceil((minutes * 60_000) / ((TURN_MS.least + TURN_MS.most) / 2 + REST_MS))
}

async function runStops(bench: Bench): Promise<void> {
  const { options, owner } = bench
  const random = seededRandom(options.seed)
  const cluster = new ProcessCluster({ file: await bench.program('worker'), owner, options })
  const stalls: Stall[] = []
  try {
    bench.step(`${options.nodes} processes start`)
    const settings = { expected: options.nodes }
    await cluster.add(settings)
    await Promise.all(Array.from({ length: options.nodes - 1 }, () => cluster.add(settings)))
    await observe(cluster.workers, 'complete', { since: 0, limitMs: START_LIMIT_MS })
    await pause(SETTLED_MS)
    const from = machineMs()
    const { workers } = cluster
    // The report leaves out an interrupted turn, and the events that the final shutdown causes.
    let measuredUntil = from
    bench.atEnd(() => report(bench, workers, stalls, { from, until: measuredUntil }))
    for (let turn = 0; machineMs() < from + options.repeats * 60_000; turn++) {
      stalls.push(...(await stallQuarter(bench, cluster, random, turn)))
      measuredUntil = machineMs()
    }
    await pause(PROPAGATION_MS)
    measuredUntil = machineMs()
  } finally {
    await cluster.stop()
  }
}

async function stallQuarter(bench: Bench, cluster: ProcessCluster, random: Random, turn: number): Promise<Stall[]> {
  const victims = shuffle([...cluster.workers], random).slice(0, Math.ceil(bench.options.nodes / 4))
  const isStopped = turn % 2 === 0
  const ms = TURN_MS.least + (TURN_MS.most - TURN_MS.least) * random()
  bench.step(`${victims.length} ${isStopped ? 'stopped' : 'busy'} for ${Math.round(ms / 1_000)} s`)
  const from = machineMs()
  if (isStopped) for (const victim of victims) victim.pause()
  else await Promise.all(victims.map((victim) => victim.request('block', BUSY.blockedMs, BUSY.periodMs)))
  await pause(ms)
  if (isStopped) for (const victim of victims) victim.resume()
  else await Promise.all(victims.map((victim) => victim.request('block', 0, 0)))
  await pause(REST_MS)
  return victims.map(({ name }) => ({ name, from, until: machineMs() }))
}

/** Counts events at all observers, so one false death that spreads counts once per process. */
function report(
  bench: Bench,
  workers: readonly Worker[],
  stalls: readonly Stall[],
  measured: Omit<Stall, 'name'>,
): void {
  if (stalls.length === 0) return
  const wasStalled = (name: string, at: number): boolean =>
    stalls.some((stall) => stall.name === name && at >= stall.from && at <= stall.until + PROPAGATION_MS)
  const seen = workers
    .flatMap(({ observations }) => observations)
    .filter(({ at }) => at >= measured.from && at <= measured.until)
  const count = (event: string, stalled: boolean): number =>
    seen.filter(({ what, at }) => {
      const [kind, name = ''] = what.split(' ')
      return kind === event && wasStalled(name, at) === stalled
    }).length
  for (const [row, stalled] of [
    ['healthy', false],
    ['stopped or busy', true],
  ] as const) {
    const [deaths, suspicions] = [count('dead', stalled), count('suspect', stalled)]
    const add = (column: string, value: number): void =>
      bench.record({ table: 'Events about live processes', row, column, unit: '', better: 'lower', value })
    add('dead', deaths)
    if (!stalled) add('suspected', suspicions)
    if (deaths > 0) bench.miss(`${deaths} dead events for live processes (${row})`)
    if (stalled && suspicions === 0) bench.miss('no stalled process was suspected')
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
