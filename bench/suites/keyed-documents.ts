/** The part of the `keyed` suite that compares each store with a stateless handler on the same table. */
import { isDeepStrictEqual } from 'node:util'
import type { Bench } from '../lib/suite.ts'
import type { Handler, Workload } from '../workers/keyed.ts'
import type { Database } from './keyed-databases.ts'
import { alternate, comparison, type Pair, planOf, withPairs } from './keyed-rounds.ts'

interface NamedWorkload extends Workload {
  readonly name: string
  /** The minimum throughput of a store without options, as a multiple of that of the stateless handler. */
  readonly target: Record<Database['name'], number>
}

/** A stateless handler on SQLite reads without a network, so a cache saves less there. */
export const WORKLOADS: readonly NamedWorkload[] = [
  { name: '100 keys, 90 % reads', keys: 100, updateEvery: 10, target: { PostgreSQL: 3, SQLite: 1 } },
  { name: 'one hot key, only updates', keys: 1, updateEvery: 1, target: { PostgreSQL: 10, SQLite: 1 } },
  {
    name: 'each key used once, 90 % reads',
    keys: 4_000,
    updateEvery: 10,
    usesKeysOnce: true,
    target: { PostgreSQL: 1, SQLite: 1 },
  },
]
/** With cached keys, only the stateless handler would warm up its queries. */
const WARM_UP: Workload = { keys: 30_000, updateEvery: 5, usesKeysOnce: true }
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

export async function measureDocuments(bench: Bench, database: Database): Promise<void> {
  const { name, location, stores } = database
  const table = database.newTable()
  let turnCount = 0
  const turnOf =
    ({ caller }: Pair, handler: Handler, workload: Workload) =>
    async (ms: number) => {
      // New keys in an empty table, so that no turn inherits cached state or dead rows.
      const prefix = `${turnCount++}-`
      await database.refill(table, prefix, workload.keys, JSON.stringify(DOCUMENT))
      const { perSecond, updates } = await caller.request('send', handler, workload, ms, prefix)
      if (!isDeepStrictEqual(await database.counters(table), updates))
        throw new Error(`the rows differ from the updates that the ${handler} handler acknowledged`)
      return perSecond
    }

  await withPairs(bench, 1 + stores.length, async (stateless, ...keyed) => {
    const servers = stores.map((store, index) => ({ store, pair: keyed[index] as Pair }))
    // The first store creates the table.
    for (const { store, pair } of servers) await pair.server.request('serveStore', store, location, table)
    await stateless.server.request(name === 'SQLite' ? 'serveSqliteQueries' : 'servePostgresQueries', location, table)
    const turnsOf = (workload: Workload): Record<string, (ms: number) => Promise<number>> => ({
      ...Object.fromEntries(servers.map(({ store, pair }) => [store, turnOf(pair, 'keyedState', workload)])),
      stateless: turnOf(stateless, 'stateless', workload),
    })
    // V8 optimizes code by the number of times that it has run, and calls with queries need longer to reach that number.
    for (const turn of Object.values(turnsOf(WARM_UP))) await turn(planOf(bench.options).driverWarmUpMs)
    const compare = comparison(
      bench,
      `Documents of 2 KB in ${name}, 64 in flight`,
      ['keyedState', 'stateless'],
      'higher',
    )
    for (const workload of WORKLOADS) {
      const rounds = await alternate(bench, `${name}, ${workload.name}`, turnsOf(workload))
      for (const store of stores)
        compare(
          `${workload.name}, ${store}`,
          'calls/s',
          rounds.map((round) => [Number(round[store]), Number(round['stateless'])]),
          store === stores[0] ? workload.target[name] : undefined,
        )
    }
  })
  bench.note(`After each turn, the rows in ${name} held exactly the acknowledged updates.`)
}
