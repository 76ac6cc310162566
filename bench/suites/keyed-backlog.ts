/** The part of the `keyed` suite that measures how long a server needs for a backlog of due alarms, while it is called. */
import type { Pool } from 'pg'
import type { ManagedProcess } from '../../harness/process.js'
import type { KeyedRequests, Workload } from '../keyed-worker.js'
import type { Bench } from '../lib/suite.js'

export interface Pair {
  readonly server: ManagedProcess<KeyedRequests>
  readonly caller: ManagedProcess<KeyedRequests>
}

const SIZES = {
  normal: { warmUp: 2_000, small: 10_000, large: 100_000 },
  quick: { warmUp: 10, small: 100, large: 1_000 },
}
/** Each call is an update, so it competes with the alarms for the pool. */
const CALLS: Workload = { keys: 100, updateEvery: 1, inFlight: 2 }
const TURN_MS = 250
const STALL_MS = 30_000
const DURATION_RATIO_MAX = 15
const TITLE = 'A backlog of due alarms in PostgreSQL'

export async function measureBacklogs(bench: Bench, pair: Pair, database: Pool, table: string): Promise<void> {
  const { warmUp, small, large } = bench.options.quick ? SIZES.quick : SIZES.normal

  async function run(size: number): Promise<BacklogResult> {
    bench.step(`a backlog of ${size} alarms`)
    await database.query(`TRUNCATE ${table}`)
    await pair.server.request('resetAlarmProgress')
    // One transaction, so that the server sees no row before the query planner has statistics.
    await database.query(`INSERT INTO ${table} (id, state, version, shoal_due, shoal_alarms)
      SELECT 'due-${size}-' || n, '{"count":0,"$alarms":{"add":0}}', 1, 0, '{"add":0}' FROM generate_series(1, ${size}) n;
      ANALYZE ${table}`)
    const result = await callUntilHandled(pair, size)
    const { rowCount } = await database.query(
      `SELECT FROM ${table} WHERE id LIKE 'due-%' AND state->>'count' = '1' AND shoal_due IS NULL`,
    )
    if (rowCount !== size) throw new Error(`only ${rowCount} of ${size} alarms ran exactly once`)
    return result
  }

  async function measure(size: number): Promise<number> {
    const { seconds, callRates } = await run(size)
    const cell = { table: TITLE, row: `${size} alarms` }
    const rate = { ...cell, unit: 'calls/s', better: 'higher' } as const
    const meanRate = callRates.reduce((sum, value) => sum + value) / callRates.length
    bench.record({ ...cell, column: 'duration', unit: 's', better: 'lower', value: seconds })
    bench.record({ ...rate, column: 'concurrent updates', value: meanRate })
    bench.record({ ...rate, column: 'in the slowest turn', value: Math.min(...callRates) })
    return seconds
  }

  await run(warmUp)
  const smallSeconds = await measure(small)
  const ratio = (await measure(large)) / smallSeconds
  bench.note(`Ten times the alarms took ${ratio.toFixed(1)} times as long. Each alarm ran once, and no call failed.`)
  if (ratio > DURATION_RATIO_MAX)
    bench.missTarget(`${TITLE}: the ratio is ${ratio.toFixed(2)} (target: ${DURATION_RATIO_MAX} or lower)`)
}

interface BacklogResult {
  readonly seconds: number
  /** The calls per second of each turn. */
  readonly callRates: readonly number[]
}

/** Rejects if a call fails, or if the alarms stop. */
async function callUntilHandled({ server, caller }: Pair, size: number): Promise<BacklogResult> {
  const callRates: number[] = []
  while (true) {
    const { perSecond } = await caller.request('send', 'keyedState', CALLS, TURN_MS, `call-${size}-`)
    const { handled, durationMs, idleMs } = await server.request('alarmProgress')
    if (handled > 0) callRates.push(perSecond)
    if (handled >= size) return { seconds: durationMs / 1_000, callRates }
    if (idleMs > STALL_MS) throw new Error(`the alarms stopped after ${handled} of ${size}`)
  }
}
