/**
 * The `keyed` suite. It compares `shoal/keyed` with a stateless handler on PostgreSQL and with a plain `Map`, and
 * measures the cost of `postgresStore`, of many keys and of many alarms. `bench/README.md` describes the method.
 */
import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import pg from 'pg'
import { postgresStore } from '../../src/keyed/index.js'
import type { Handler, KeyedRequests, Workload } from '../keyed-worker.js'
import { summarize } from '../lib/statistics.js'
import type { Bench, Sample, Suite } from '../lib/suite.js'
import { BACKLOG_STEPS, measureBacklogs, type Pair } from './keyed-backlog.js'

const PLANS = {
  normal: { turnMs: 1_000, warmUpRounds: 2, driverWarmUpMs: 8_000, backlogsMs: 340_000 },
  quick: { turnMs: 100, warmUpRounds: 1, driverWarmUpMs: 0, backlogsMs: 20_000 },
}
interface NamedWorkload extends Workload {
  readonly name: string
  /** The minimum throughput, as a multiple of that of the stateless handler. */
  readonly target: number
}

const WORKLOADS: readonly NamedWorkload[] = [
  { name: '100 keys, 90 % reads', keys: 100, updateEvery: 10, target: 3 },
  { name: 'one hot key, only updates', keys: 1, updateEvery: 1, target: 10 },
  { name: 'each key used once, 90 % reads', keys: 4_000, updateEvery: 10, usesKeysOnce: true, target: 1.2 },
]
const WARM_UP: Workload = { keys: 1_000, updateEvery: 5 }
/** About 2 KB in JSON. */
const DOCUMENT = {
  count: 0,
  items: Array.from({ length: 25 }, (_, i) => ({
    sku: `sku-${1_000 + i}`,
    title: `Product ${i} of the catalog`,
    quantity: 1 + (i % 3),
    cents: 199 * i,
  })),
}
const FEW_KEYS = 1_000
const MANY_KEYS = 10_000
/** `batchLoads` should slow down no workload, and `batchedRatioMin` allows for the noise between two processes. */
const TARGETS = { batchedRatioMin: 0.95, handWrittenRatioMin: 0.9, mapRatioMin: 0.85, heapRatioMax: 10, blockMsMax: 50 }

export const keyedSuite: Suite = {
  name: 'keyed',
  description: 'shoal/keyed against a plain Map, and against a stateless handler on the PostgreSQL in DATABASE_URL',
  plan: ({ quick, repeats }) => {
    const { turnMs, warmUpRounds, driverWarmUpMs, backlogsMs } = quick ? PLANS.quick : PLANS.normal
    const workloads = process.env['DATABASE_URL'] ? WORKLOADS.length : 0
    const rounds = warmUpRounds + repeats
    const ms = (5 + 5 * workloads) * rounds * turnMs + (workloads > 0 ? 5 * driverWarmUpMs + backlogsMs : 0)
    const backlogs = workloads > 0 ? BACKLOG_STEPS : 0
    return { steps: (1 + workloads) * rounds + 1 + backlogs, seconds: 10 + ms / 1_000 }
  },
  async run(bench) {
    await withPairs(bench, 2, (few, many) => measureMemory(bench, few, many))
    const url = process.env['DATABASE_URL']
    if (url)
      await withPairs(bench, 5, (keyed, batched, handWritten, stateless, prepared) =>
        measureDatabase(bench, url, keyed, batched, handWritten, stateless, prepared),
      )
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

async function measureDatabase(
  bench: Bench,
  url: string,
  keyed: Pair,
  batched: Pair,
  handWritten: Pair,
  stateless: Pair,
  prepared: Pair,
): Promise<void> {
  const tables: string[] = []
  const newTable = (): string => {
    const name = `shoal_bench_${randomBytes(8).toString('hex')}`
    tables.push(name, `${name}_shoal_tries`)
    return name
  }
  const table = newTable()
  const database = new pg.Pool({
    connectionString: url,
    max: 1,
    connectionTimeoutMillis: 10_000,
    query_timeout: 60_000,
  })
  database.on('error', (error) => bench.miss(`lost a database connection: ${error.message}`))
  const settings: string[] = []
  for (const name of ['server_version', 'fsync', 'synchronous_commit'])
    settings.push(`${name} = ${(await database.query(`SHOW ${name}`)).rows[0][name]}`)
  bench.note(`\nPostgreSQL: ${settings.join(', ')}`)
  bench.atEnd(async () => void (await database.query(`DROP TABLE IF EXISTS ${tables}`).finally(() => database.end())))
  await database.query(postgresStore(database, table).schema)
  await keyed.server.request('serveDatabase', url, table, 'postgresStore')
  await batched.server.request('serveDatabase', url, table, 'batchLoads')
  await prepared.server.request('serveDatabase', url, table, 'prepared')
  for (const { server } of [handWritten, stateless]) await server.request('serveDatabase', url, table, 'hand-written')

  let turns = 0
  const turnOf =
    ({ caller }: Pair, handler: Handler, workload: Workload) =>
    async (ms: number) => {
      // New keys in an empty table, so that no turn inherits cached state or dead rows.
      const prefix = `${turns++}-`
      await database.query(`TRUNCATE ${table}`)
      const insert = `INSERT INTO ${table} SELECT $1::text || n, $2, 1 FROM generate_series(0, $3 - 1) n`
      await database.query(insert, [prefix, DOCUMENT, workload.keys])
      const { perSecond, updates } = await caller.request('send', handler, workload, ms, prefix)
      const { rows } = await database.query(
        `SELECT id, state->'count' AS count FROM ${table} WHERE state->>'count' <> '0'`,
      )
      if (!isDeepStrictEqual(Object.fromEntries(rows.map(({ id, count }) => [id, count])), updates))
        throw new Error(`the rows differ from the updates that the ${handler} handler acknowledged`)
      return perSecond
    }
  // V8 optimizes code by the number of times that it has run, and calls with queries need longer to reach that number.
  const { driverWarmUpMs } = bench.options.quick ? PLANS.quick : PLANS.normal
  for (const pair of [keyed, batched, prepared, handWritten]) await turnOf(pair, 'keyedState', WARM_UP)(driverWarmUpMs)
  await turnOf(stateless, 'stateless', WARM_UP)(driverWarmUpMs)
  const compare = comparison(
    bench,
    'Documents of 2 KB in PostgreSQL, 64 in flight',
    ['keyedState', 'stateless'],
    'higher',
  )
  const compareStores = comparison(
    bench,
    'The same documents in two stores',
    ['postgresStore', 'hand-written'],
    'higher',
  )
  const compareLoads = comparison(
    bench,
    'The same documents with and without batchLoads',
    ['with', 'without'],
    'higher',
  )
  for (const workload of WORKLOADS) {
    const rounds = await alternate(bench, workload.name, {
      prepared: turnOf(prepared, 'keyedState', workload),
      handWritten: turnOf(handWritten, 'keyedState', workload),
      keyed: turnOf(keyed, 'keyedState', workload),
      batched: turnOf(batched, 'keyedState', workload),
      stateless: turnOf(stateless, 'stateless', workload),
    })
    compare(
      workload.name,
      'calls/s',
      rounds.map((round) => [round.keyed, round.stateless]),
      workload.usesKeysOnce ? undefined : workload.target,
    )
    compare(
      `${workload.name}, batchLoads`,
      'calls/s',
      rounds.map((round) => [round.batched, round.stateless]),
      workload.target,
    )
    compareLoads(
      workload.name,
      'calls/s',
      rounds.map((round) => [round.batched, round.keyed]),
      TARGETS.batchedRatioMin,
    )
    compareStores(
      workload.name,
      'calls/s',
      rounds.map((round) => [round.keyed, round.handWritten]),
      TARGETS.handWrittenRatioMin,
    )
    compareStores(
      `${workload.name}, both prepared`,
      'calls/s',
      rounds.map((round) => [round.prepared, round.handWritten]),
      TARGETS.handWrittenRatioMin,
    )
  }
  bench.note('After each turn, the rows held exactly the acknowledged updates.')
  await measureBacklogs(bench, keyed, database, newTable)
}

async function withPairs(bench: Bench, count: number, measure: (...pairs: Pair[]) => Promise<void>): Promise<void> {
  const file = await bench.program('keyed-worker')
  const start = async (): Promise<Pair> => {
    const server = bench.owner.fork<KeyedRequests>(file, { name: 'server', execArgv: ['--expose-gc'] })
    return { server, caller: bench.owner.fork(file, { name: 'caller', args: [await server.request('address')] }) }
  }
  const pairs = await Promise.all(Array.from({ length: count }, start))
  try {
    await Promise.all(pairs.map(({ caller }) => caller.request('address'))) // A caller answers once it has joined.
    await measure(...pairs)
  } finally {
    await Promise.all(pairs.flatMap(({ server, caller }) => [server.kill(), caller.kill()]))
  }
}

/** Runs every turn once per round, and reverses their order after each round. Returns the rounds after the warm-up. */
async function alternate<Name extends string, Value>(
  bench: Bench,
  what: string,
  turns: Record<Name, (ms: number) => Promise<Value>>,
): Promise<Record<Name, Value>[]> {
  const { turnMs, warmUpRounds } = bench.options.quick ? PLANS.quick : PLANS.normal
  const names = Object.keys(turns) as Name[]
  const rounds: Record<Name, Value>[] = []
  for (let round = -warmUpRounds; round < bench.options.repeats; round++) {
    bench.step(`${what}: ${round < 0 ? 'warming up' : `round ${round + 1}`}`)
    const results = {} as Record<Name, Value>
    for (const name of names.reverse()) results[name] = await turns[name](turnMs)
    if (round >= 0) rounds.push(results)
  }
  return rounds
}

/** Returns a function that records one row with two columns and their ratio, and checks the median ratio. */
function comparison(bench: Bench, table: string, columns: readonly [string, string], better: Sample['better']) {
  return (row: string, unit: string, rounds: readonly [number, number][], target?: number): void => {
    for (const [first, second] of rounds) {
      bench.record({ table, row, better, column: columns[0], unit, value: first })
      bench.record({ table, row, better, column: columns[1], unit, value: second })
      bench.record({ table, row, better, column: 'ratio', unit: '×', value: first / second })
    }
    const { median } = summarize(rounds.map(([first, second]) => first / second))
    if (target !== undefined && (better === 'higher' ? median < target : median > target))
      bench.missTarget(`${table}, ${row}: the ratio is ${median.toFixed(2)} (target: ${target} or ${better})`)
  }
}
