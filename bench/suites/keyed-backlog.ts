/** The part of the `keyed` suite that measures how long a server needs for a backlog of due alarms, while it is called. */
import { postgresStore } from '../../src/keyed/index.ts'
import type { Bench } from '../lib/suite.ts'
import type { StoreOptions, Workload } from '../workers/keyed.ts'
import type { Postgres } from './keyed-databases.ts'
import type { Pair } from './keyed-rounds.ts'

const SIZES = {
  normal: { warmUp: 2_000, small: 10_000, large: 100_000, turnsWithoutBacklog: 40 },
  quick: { warmUp: 10, small: 100, large: 1_000, turnsWithoutBacklog: 2 },
}
const UNTRACKED: StoreOptions = { trackAttempts: false }
/** Attempts are also tracked by default, but only `true` lets the server count the records. */
const TRACKED: readonly StoreOptions[] = [{ trackAttempts: true }, { trackAttempts: true, batchLoads: true }]
/** Each call is an update, so it competes with the alarms for the pool. */
const CALLS: Workload = { keys: 100, updateEvery: 1, inFlight: 2 }
const TURN_MS = 250
const STALL_MS = 30_000
const DURATION_RATIO_MAX = 15
const TRACKED_RATE_RATIO_MIN = 0.5
const TITLE = 'A backlog of due alarms in PostgreSQL'

/** Each store drains three backlogs, and one step measures the calls alone. */
export const BACKLOG_STEPS: number = 3 * (1 + TRACKED.length) + 1

export async function measureBacklogs(bench: Bench, pair: Pair, postgres: Postgres): Promise<void> {
  const { pool: database, location, newTable } = postgres
  const { warmUp, small, large, turnsWithoutBacklog } = bench.options.quick ? SIZES.quick : SIZES.normal

  async function run(size: number, options: StoreOptions): Promise<BacklogResult> {
    bench.step(`a backlog of ${labelOf(size, options)}`)
    const table = newTable()
    await database.query(`${postgresStore(database, table, options).schema}
      INSERT INTO ${table} (id, state, version, shoal_due, shoal_alarms)
      SELECT 'due-${size}-' || n, '{"count":0,"$alarms":{"add":0}}', 1, 0, '{"add":0}' FROM generate_series(1, ${size}) n;
      ANALYZE ${table}`)
    await pair.server.request('serveBacklog', location, table, options)
    const result = await callUntilHandled(pair, size)
    const { rowCount } = await database.query(
      `SELECT FROM ${table} WHERE id LIKE 'due-%' AND state->>'count' = '1' AND shoal_due IS NULL`,
    )
    if (rowCount !== size) throw new Error(`only ${rowCount} of ${size} alarms ran exactly once`)
    return result
  }

  function recordCallRates(row: string, callRates: readonly number[]): void {
    const rate = { table: TITLE, row, unit: 'calls/s', better: 'higher' } as const
    const meanRate = callRates.reduce((sum, value) => sum + value) / callRates.length
    bench.record({ ...rate, column: 'concurrent updates', value: meanRate })
    bench.record({ ...rate, column: 'in the slowest turn', value: Math.min(...callRates) })
  }

  async function measureWithoutBacklog(): Promise<void> {
    bench.step('updates without a backlog')
    const table = newTable()
    await database.query(postgresStore(database, table).schema)
    await pair.server.request('serveBacklog', location, table, UNTRACKED)
    const callRates: number[] = []
    while (callRates.length < turnsWithoutBacklog)
      callRates.push((await pair.caller.request('send', 'keyedState', CALLS, TURN_MS, 'call-0-')).perSecond)
    recordCallRates(labelOf(0, UNTRACKED), callRates)
  }

  async function measure(size: number, options: StoreOptions): Promise<number> {
    const { seconds, callRates, recorded } = await run(size, options)
    const cell = { table: TITLE, row: labelOf(size, options) }
    bench.record({ ...cell, column: 'duration', unit: 's', better: 'lower', value: seconds })
    bench.record({ ...cell, column: 'drain rate', unit: 'alarms/s', better: 'higher', value: size / seconds })
    recordCallRates(cell.row, callRates)
    // A node stops recording while its database is slow, and the backlog then drains faster.
    if (options.trackAttempts) bench.note(`${cell.row}: ${recorded} attempts were recorded.`)
    if (options.trackAttempts && recorded < size) bench.missTarget(`${TITLE}, ${cell.row}: attempts were not recorded`)
    return seconds
  }

  /** Returns the duration without tracked attempts. */
  async function compare(size: number): Promise<number> {
    const seconds = await measure(size, UNTRACKED)
    for (const options of TRACKED) {
      const ratio = seconds / (await measure(size, options))
      const miss = `the drain rate has a ratio of ${ratio.toFixed(2)} (target: ${TRACKED_RATE_RATIO_MIN} or higher)`
      if (ratio < TRACKED_RATE_RATIO_MIN) bench.missTarget(`${TITLE}, ${labelOf(size, options)}: ${miss}`)
    }
    return seconds
  }

  for (const options of [UNTRACKED, ...TRACKED]) await run(warmUp, options)
  const smallSeconds = await compare(small)
  const ratio = (await compare(large)) / smallSeconds
  await measureWithoutBacklog()
  bench.note(`Ten times the alarms took ${ratio.toFixed(1)} times as long. Each alarm ran once, and no call failed.`)
  if (ratio > DURATION_RATIO_MAX)
    bench.missTarget(`${TITLE}: the ratio is ${ratio.toFixed(2)} (target: ${DURATION_RATIO_MAX} or lower)`)
}

function labelOf(size: number, options: StoreOptions): string {
  const enabled = Object.entries(options).flatMap(([name, isOn]) => (isOn ? [name] : []))
  return [`${size} alarms`, ...enabled].join(', ')
}

interface BacklogResult {
  readonly seconds: number
  /** The number of attempts that the server has recorded in the store. */
  readonly recorded: number
  /** The calls per second of each turn. */
  readonly callRates: readonly number[]
}

/** Rejects if a call fails, or if the alarms stop. */
async function callUntilHandled({ server, caller }: Pair, size: number): Promise<BacklogResult> {
  const callRates: number[] = []
  while (true) {
    const { perSecond } = await caller.request('send', 'keyedState', CALLS, TURN_MS, `call-${size}-`)
    const { handled, recorded, durationMs, idleMs } = await server.request('alarmProgress')
    if (handled > 0) callRates.push(perSecond)
    if (handled >= size) return { seconds: durationMs / 1_000, recorded, callRates }
    if (idleMs > STALL_MS) throw new Error(`the alarms stopped after ${handled} of ${size}`)
  }
}
