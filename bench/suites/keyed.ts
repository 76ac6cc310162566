/**
 * The `keyed` suite. It compares `shoal/keyed` with a plain `Map` and with hand-written code on SQLite and PostgreSQL,
 * and measures the cost of many keys and of many alarms. `bench/README.md` describes the method.
 */

import type { Bench, Suite } from '../lib/suite.ts'
import type { Handler } from '../workers/keyed.ts'
import { BACKLOG_STEPS, measureBacklogs } from './keyed-backlog.ts'
import { openPostgres, openSqlite } from './keyed-databases.ts'
import { measureDocuments, WORKLOADS } from './keyed-documents.ts'
import { measureDurableUpdates } from './keyed-durable.ts'
import { alternate, comparison, type Pair, planOf, withPairs } from './keyed-rounds.ts'

const FEW_KEYS = 1_000
const MANY_KEYS = 10_000
const TARGETS = { mapRatioMin: 0.85, heapRatioMax: 10, blockMsMax: 50 }

export const keyedSuite: Suite = {
  name: 'keyed',
  description:
    'shoal/keyed against a plain Map, and against hand-written code on SQLite and on the PostgreSQL in DATABASE_URL',
  plan: (options) => {
    const { turnMs, warmUpRounds, driverWarmUpMs, backlogsMs } = planOf(options)
    const [databases, servers, backlogs] = process.env['DATABASE_URL'] ? [2, 6, 1] : [1, 2, 0]
    const rounds = warmUpRounds + options.repeats
    const turns = 5 + servers * WORKLOADS.length + 8 * databases
    const ms = turns * rounds * turnMs + servers * driverWarmUpMs + backlogs * backlogsMs
    const steps = (1 + databases * (WORKLOADS.length + 2)) * rounds + 1 + backlogs * BACKLOG_STEPS
    return { steps, seconds: 10 + ms / 1_000 }
  },
  async run(bench) {
    await withPairs(bench, 2, (few, many) => measureMemory(bench, few, many))
    const url = process.env['DATABASE_URL']
    const postgres = url ? await openPostgres(bench, url) : undefined
    for (const database of [openSqlite(bench), ...(postgres ? [postgres] : [])]) {
      await measureDocuments(bench, database)
      await measureDurableUpdates(bench, database)
    }
    if (postgres) await withPairs(bench, 1, (pair) => measureBacklogs(bench, pair, postgres))
    else
      bench.note('\nPostgreSQL is NOT MEASURED: set DATABASE_URL to a database in which the suite may create a table.')
  },
}

async function measureMemory(bench: Bench, few: Pair, many: Pair): Promise<void> {
  const fewBytes = await few.server.request('serveMemory', FEW_KEYS)
  const manyBytes = await many.server.request('serveMemory', MANY_KEYS)
  const turnOf =
    ({ server, caller }: Pair, handler: Handler, keys: number) =>
    async (ms: number) => {
      const before = await server.request('cpuUsage')
      const { calls, perSecond } = await caller.request('send', handler, { keys }, ms, '')
      const { user, system } = await server.request('cpuUsage')
      return { perSecond, cpuUs: (user + system - before.user - before.system) / calls }
    }
  const rounds = await alternate(bench, 'warm get', {
    fewMap: turnOf(few, 'Map', FEW_KEYS),
    fewKeyed: turnOf(few, 'keyedState', FEW_KEYS),
    manyAsync: turnOf(many, 'asyncMap', MANY_KEYS),
    manyKeyed: turnOf(many, 'keyedState', MANY_KEYS),
    manyMap: turnOf(many, 'Map', MANY_KEYS),
  })
  const sizes = [`${MANY_KEYS} keys`, `${FEW_KEYS} keys`] as const
  const warm = comparison(bench, 'Warm get, 64 in flight', ['keyedState', 'Map'], 'higher')
  warm(
    sizes[1],
    'calls/s',
    rounds.map((round) => [round.fewKeyed.perSecond, round.fewMap.perSecond]),
    TARGETS.mapRatioMin,
  )
  warm(
    sizes[0],
    'calls/s',
    rounds.map((round) => [round.manyKeyed.perSecond, round.manyMap.perSecond]),
    TARGETS.mapRatioMin,
  )
  warm(
    `${sizes[0]}, Map in an async handler`,
    'calls/s',
    rounds.map((round) => [round.manyKeyed.perSecond, round.manyAsync.perSecond]),
  )
  const growth = comparison(bench, 'Ten times the keys', sizes, 'lower')
  growth('heap of keyedState', 'MB', [[manyBytes / 1e6, fewBytes / 1e6]], TARGETS.heapRatioMax)
  growth(
    'server CPU per get, keyedState',
    'µs',
    rounds.map((round) => [round.manyKeyed.cpuUs, round.fewKeyed.cpuUs]),
  )
  growth(
    'server CPU per get, Map',
    'µs',
    rounds.map((round) => [round.manyMap.cpuUs, round.fewMap.cpuUs]),
  )
  await measureBlock(bench, many)
}

async function measureBlock(bench: Bench, { server, caller }: Pair): Promise<void> {
  bench.step('changing the instances')
  const cell = { table: 'A second instance starts', row: `${MANY_KEYS} keys`, column: 'longest event loop block' }
  for (let round = 0; round < bench.options.repeats; round++) {
    await server.request('loadKeys')
    await server.request('monitorEventLoop')
    const value = await server.request('longestBlockMs', await caller.request('startInstance', MANY_KEYS))
    bench.record({ ...cell, unit: 'ms', better: 'lower', value })
    if (value >= TARGETS.blockMsMax)
      bench.missTarget(`the event loop was blocked for ${value.toFixed(0)} ms (target: under ${TARGETS.blockMsMax})`)
    await caller.request('stopInstance')
  }
}
