/**
 * The `flood` suite. It measures the latency of legitimate calls in three states: without a flood, while another
 * process is flooded, and while the callee is flooded. The second state shows how much of the slowdown comes only from
 * the attacker's own use of the CPU.
 */

import type { CallerReport, FloodReport, FloodRequests } from '../../harness/flood/program.js'
import type { ManagedProcess } from '../../harness/process.js'
import { summarize } from '../lib/statistics.js'
import type { Bench, Suite } from '../lib/suite.js'

/** A paced flood lasts 5 s. The unpaced flood sends a fixed number of frames. */
const FLOODS = [
  { row: '2,500 frames a second', perSecond: 2_500, frames: 12_500, hasTarget: true },
  { row: '10,000 frames a second', perSecond: 10_000, frames: 50_000, hasTarget: false },
  { row: 'as fast as the attacker can', perSecond: undefined, frames: 100_000, hasTarget: false },
] as const
/** The target: a flood may raise the p99 latency by at most this factor. */
const P99_FACTOR_MAX = 5
const QUIET_MS = 2_000
const FLOOD_TIMEOUT_MS = 600_000
const CONCURRENCY = 16
const ATTACKS_AT_ONCE = 64
const SECONDS_A_ROUND = 32
/** The node closes connections that send no hello after one second, so this limit only guards against a hang. */
const GONE_MS_MAX = 60_000

export const floodSuite: Suite = {
  name: 'flood',
  description: 'real processes: the latency of legitimate calls while a node is flooded',
  plan: ({ repeats }) => ({ steps: repeats * FLOODS.length, seconds: repeats * SECONDS_A_ROUND }),
  run: runFlood,
}

async function runFlood(bench: Bench): Promise<void> {
  bench.note(`\nTarget: at ${FLOODS[0].row}, the p99 latency rises at most by a factor of ${P99_FACTOR_MAX}.`)
  const file = await bench.owner.bundle('harness/flood/program.ts')
  const start = (name: string): FloodProcess => bench.owner.fork(file, { name, execArgv: ['--expose-gc'] })
  const processes = {
    victim: start('victim'),
    honest: start('honest'),
    attacker: start('attacker'),
    sink: start('sink'),
  }
  try {
    const scene = await setScene(processes)
    const times: number[] = []
    for (let round = 0; round < bench.options.repeats && (round === 0 || !bench.isOverBudget()); round++) {
      for (const flood of FLOODS) {
        bench.step(`round ${round + 1}: ${flood.row}`)
        const seed = bench.options.seed + round
        const ratio = await measure(bench, scene, { ...flood, seed })
        if (flood.hasTarget) times.push(ratio)
      }
    }
    const typical = summarize(times).median
    if (typical > P99_FACTOR_MAX)
      bench.miss(`the p99 of legitimate calls rose by a factor of ${typical.toFixed(1)} (target ${P99_FACTOR_MAX})`)
  } finally {
    await Promise.all(Object.values(processes).map((each) => each.kill()))
  }
}

type FloodProcess = ManagedProcess<FloodRequests>

interface Scene {
  readonly victim: FloodProcess
  readonly honest: FloodProcess
  readonly attacker: FloodProcess
  readonly port: number
  /** The port of a process that reads a flood and discards it. */
  readonly sinkPort: number
}

async function setScene({
  victim,
  honest,
  attacker,
  sink,
}: Record<'victim' | 'honest' | 'attacker' | 'sink', FloodProcess>): Promise<Scene> {
  const port = await victim.request('listen')
  const sinkPort = await sink.request('sink')
  await honest.request('call', port, CONCURRENCY)
  await sleep(QUIET_MS) // Warms up the JIT compiler.
  return { victim, honest, attacker, port, sinkPort }
}

interface Flood {
  readonly row: string
  readonly frames: number
  readonly perSecond: number | undefined
  readonly seed: number
}

/** Returns the factor by which the flood raises the p99 latency. */
async function measure(bench: Bench, scene: Scene, { row, frames, perSecond, seed }: Flood): Promise<number> {
  const { victim, honest, attacker, port, sinkPort } = scene
  const during = async (work: () => Promise<unknown>): Promise<CallerReport> => {
    await honest.request('report')
    await work()
    return honest.request('report')
  }
  const pace = perSecond === undefined ? {} : { perSecond }
  const floodOf = (target: number) => (): Promise<FloodReport> =>
    attacker.requestWithin(FLOOD_TIMEOUT_MS, 'flood', {
      port: target,
      frames,
      concurrency: ATTACKS_AT_ONCE,
      seed,
      ...pace,
    })
  const quiet = await during(() => sleep(QUIET_MS))
  const beside = await during(floodOf(sinkPort))
  await attacker.request('leave')
  const flooded = await during(floodOf(port))
  await attacker.request('leave')
  await attackersGone(victim)
  const times = flooded.p99Ms / quiet.p99Ms
  const cell = { table: `Calls of ${CONCURRENCY} legitimate callers`, row, better: 'lower' } as const
  for (const [column, { p99Ms }] of Object.entries({ quiet, 'another process flooded': beside, flooded })) {
    bench.record({ ...cell, column: `${column}: p99`, unit: 'ms', value: p99Ms })
  }
  bench.record({ ...cell, column: 'flooded: p50', unit: 'ms', value: flooded.p50Ms })
  bench.record({ ...cell, column: 'p99, x quiet', unit: '', value: times })
  const refused = (100 * flooded.failures.length) / (flooded.answered + flooded.failures.length)
  bench.record({ ...cell, column: 'not answered', unit: '%', value: refused })
  return times
}

async function attackersGone(victim: FloodProcess): Promise<void> {
  const until = performance.now() + GONE_MS_MAX
  while ((await victim.request('memory')).connections > 1) {
    if (performance.now() > until) throw new Error('the node still holds connections that the attacker closed')
  }
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
