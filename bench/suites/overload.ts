/** How much useful work a service does when it gets more calls than it can serve, and whether it recovers afterwards. */
import { type BenchOptions, repeatsOr } from '../lib/options.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import {
  type Batch,
  batchesOf,
  type Cell,
  type HandlerName,
  RECOVERY_MS,
  type System,
  TIMEOUT_MS,
  timingOf,
} from '../overload/grid.ts'
import { doubtsAbout, FINAL_WINDOW_MS, missedTargets, TARGETS } from '../overload/score.ts'
import type { Better } from '../report/result.ts'
import { type CellResult, OverloadCluster, type OverloadParts } from '../scenarios/overload.ts'

/** The cells that share their caller processes. */
interface Group {
  readonly system: System
  readonly callers: number
  readonly batches: readonly Batch[]
}

const SYSTEM_TITLES: Readonly<Record<System, string>> = { shoal: 'shoal', http: 'node:http' }
const HANDLER_TITLES: Readonly<Record<HandlerName, string>> = {
  cpu: 'CPU-bound',
  'await-cpu': 'awaits, then CPU-bound',
  pool: 'pool of 5 connections',
}
/** Starting and stopping the instances of a batch, and waiting for its last calls. */
const BATCH_OVERHEAD_SECONDS = 3
const START_SECONDS_PER_CALLER = 0.05

export const overloadSuite: Suite = {
  name: 'overload',
  description: 'real processes: goodput at 1.3 to 10 times the capacity, and recovery, beside node:http',
  plan: (options) => {
    const [groups, rounds] = [groupsOf(options), roundsOf(options)]
    const startSeconds = groups.reduce((sum, { callers }) => sum + callers * START_SECONDS_PER_CALLER, 0)
    const batches = groups.flatMap((group) => group.batches)
    const seconds = batches.reduce((sum, [{ load }]) => sum + timingOf(load).endAt / 1_000 + BATCH_OVERHEAD_SECONDS, 0)
    return { steps: groups.length + batches.length * rounds, seconds: startSeconds + seconds * rounds }
  },
  run: runOverload,
}

function roundsOf(options: BenchOptions): number {
  return repeatsOr(options, options.patient ? options.repeats : 1)
}

function groupsOf({ overload, jobs }: BenchOptions): Group[] {
  return overload.systems.flatMap((system) =>
    overload.callers.map((callers) => ({ system, callers, batches: batchesOf(overload, system, callers, jobs > 1) })),
  )
}

async function runOverload(bench: Bench): Promise<void> {
  const { options, owner } = bench
  explain(bench)
  const parts: OverloadParts = {
    file: await bench.program('overload'),
    owner,
    profile: options.profile,
    callerLibrary: options.overload.callerLibrary ?? (await bench.program('library')),
    instanceLibrary: options.overload.instanceLibrary ?? (await bench.program('library')),
  }
  for (const group of groupsOf(options)) {
    const title = `${SYSTEM_TITLES[group.system]}, ${counted(group.callers, 'caller')}`
    bench.step(`starting ${title}`)
    await bench.attempt(title, () => runGroup(bench, parts, group))
  }
}

async function runGroup(bench: Bench, parts: OverloadParts, { system, callers, batches }: Group): Promise<void> {
  const cluster = new OverloadCluster(parts, system)
  try {
    await cluster.startCallers(callers)
    for (let round = 0; round < roundsOf(bench.options); round++) {
      for (const batch of batches) {
        const [first] = batch
        const title = `${columnOf(first)}, ${sizeOf(first)}: ${batch.map(({ handler }) => handler).join(', ')}`
        bench.step(title)
        await bench.attempt(title, async () => {
          const results = await cluster.run(batch, timingOf(first.load), bench.options.seed + round)
          for (const result of results) record(bench, result)
        })
      }
    }
  } finally {
    await cluster.stop()
  }
}

function record(bench: Bench, result: CellResult): void {
  const { cell } = result
  const [row, column] = [`${sizeOf(cell)}, ${HANDLER_TITLES[cell.handler]}`, columnOf(cell)]
  const percent = (table: string, better: Better, value: number): void =>
    bench.record({ table, row, column, unit: '%', better, value })
  percent('Goodput as a share of capacity', 'higher', result.goodput)
  if (!Number.isNaN(result.medianMs))
    bench.record({
      table: 'Median latency of answered calls',
      row,
      column,
      unit: 'ms',
      better: 'lower',
      value: result.medianMs,
    })
  percent("Calls that ended as executed: 'maybe'", 'lower', result.maybe)
  percent(`Calls answered from ${RECOVERY_MS / 1_000} s after the load dropped`, 'higher', result.recovered)

  const title = `${column}, ${row}`
  const detail = (table: string, name: string, unit: string, better: Better, value: number): void => {
    if (!Number.isNaN(value)) bench.record({ table, row: title, column: name, unit, better, value })
  }
  detail('Details', 'capacity', '/s', 'neither', result.capacity)
  detail('Details', 'final goodput', '%', 'higher', result.finalGoodput)
  detail('Details', 'p50', 'ms', 'lower', result.medianMs)
  detail('Details', 'p99', 'ms', 'lower', result.p99Ms)
  detail('Details', 'send delay', 'ms', 'neither', result.sendDelayMs)
  const outcomes = 'Calls by outcome (error code and executed)'
  detail(outcomes, 'calls', '', 'neither', result.calls)
  detail(outcomes, 'handlers run', '', 'neither', result.handlerRuns)
  for (const [outcome, count] of result.outcomes) detail(outcomes, outcome, '', 'neither', count)

  const doubts = doubtsAbout(result)
  for (const doubt of doubts) bench.note(`Unreliable: ${title}: ${doubt}. --check skips this cell.`)
  const missed = cell.system === 'shoal' && doubts.length === 0 ? missedTargets(result) : []
  if (missed.length > 0) bench.missTarget(`${title}: ${missed.join('; ')}`)
}

function columnOf({ system, load }: Cell): string {
  return `${SYSTEM_TITLES[system]} ${load}x`
}

function sizeOf({ callers, instances }: Cell): string {
  return `${counted(callers, 'caller')}, ${counted(instances, 'instance')}`
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

function explain({ note, options }: Bench): void {
  const { loads, callerLibrary, instanceLibrary } = options.overload
  const durations = loads.map((load) => `${timingOf(load).dropAt / 1_000} s at ${load}x`).join(', ')
  const timeout = `${TIMEOUT_MS / 1_000} s`
  note(`
Calls arrive in an open loop (Poisson) at a multiple of the capacity, with a timeout of ${timeout} and default options.
The overload lasts ${durations}. Then the load drops to half the capacity.
Goodput counts the answers that arrive in time, from ${timeout} after the overload starts until the load drops.
Final goodput covers the last ${FINAL_WINDOW_MS / 1_000} s of the overload. Capacity comes from the measured service time of the handlers.
CPU-bound handlers block the event loop with Atomics.wait instead of spinning, so they do not compete for cores.
p50 and p99 are the latency of answered calls. Send delay is the p99 of how late the callers began their calls.
A failed node:http request counts as 'maybe' if it was written to a connection.`)
  if (options.check)
    note(
      `Targets for shoal: goodput of at least ${TARGETS.goodput} %, 'maybe' under ${TARGETS.maybe} %, and ${TARGETS.recovered} % answered after the drop.`,
    )
  if (callerLibrary !== undefined) note(`The shoal callers use ${callerLibrary}.`)
  if (instanceLibrary !== undefined) note(`The shoal instances use ${instanceLibrary}.`)
}
