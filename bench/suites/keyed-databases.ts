/** The two databases of the `keyed` suite, as the suite itself fills and checks them. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import type { Bench } from '../lib/suite.ts'
import type { StoreKind } from '../workers/keyed.ts'

export interface Database {
  readonly name: 'SQLite' | 'PostgreSQL'
  /** The path or the URL. */
  readonly location: string
  /** The stores that can use this database. The first one needs no options. */
  readonly stores: readonly [StoreKind, ...StoreKind[]]
  /** Names a table that is dropped at the end of the suite. */
  newTable(): string
  /** Replaces all rows by `count` rows with the keys `<prefix>0`, `<prefix>1` and so on. */
  refill(table: string, prefix: string, count: number, json: string): Promise<void>
  /** Returns the field `count` of each key for which it is not 0. */
  counters(table: string): Promise<Record<string, number>>
}

export type Postgres = Database & { readonly pool: pg.Pool }

const randomName = (): string => `shoal_bench_${randomBytes(8).toString('hex')}`
const countersOf = (rows: readonly Record<string, unknown>[]): Record<string, number> =>
  Object.fromEntries(rows.map(({ id, count }) => [id, Number(count)]))
const selectCounters = (table: string): string =>
  `SELECT id, state->>'count' AS count FROM ${table} WHERE CAST(state->>'count' AS integer) <> 0`

export function openSqlite(bench: Bench): Database {
  const location = join(bench.owner.createFolder(), 'state.db')
  const database = new DatabaseSync(location, { timeout: 60_000 })
  bench.atEnd(() => database.close())
  database.exec('PRAGMA journal_mode = WAL')
  return {
    name: 'SQLite',
    location,
    stores: ['sqliteStore'],
    newTable: randomName,
    async refill(table, prefix, count, json) {
      database.exec(`DELETE FROM ${table}`)
      const numbers = 'WITH RECURSIVE numbers (n) AS (VALUES (0) UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < ?)'
      const insert = `${numbers} INSERT INTO ${table} (id, state, version) SELECT ? || n, ?, 1 FROM numbers`
      database.prepare(insert).run(count, prefix, json)
      database.exec('PRAGMA wal_checkpoint(TRUNCATE)') // Otherwise the first save of the turn would copy these rows.
    },
    counters: async (table) => countersOf(database.prepare(selectCounters(table)).all()),
  }
}

export async function openPostgres(bench: Bench, location: string): Promise<Postgres> {
  const pool = new pg.Pool({
    connectionString: location,
    max: 1,
    connectionTimeoutMillis: 10_000,
    query_timeout: 60_000,
  })
  pool.on('error', (error) => bench.miss(`lost a database connection: ${error.message}`))
  const settings: string[] = []
  for (const name of ['server_version', 'fsync', 'synchronous_commit'])
    settings.push(`${name} = ${(await pool.query(`SHOW ${name}`)).rows[0][name]}`)
  bench.note(`\nPostgreSQL: ${settings.join(', ')}`)
  const tables: string[] = []
  bench.atEnd(async () => {
    await pool.query(tables.map((table) => `DROP TABLE IF EXISTS ${table};`).join('')).finally(() => pool.end())
  })
  return {
    name: 'PostgreSQL',
    location,
    pool,
    stores: ['URL', 'pool', 'pool with batchLoads'],
    newTable() {
      const name = randomName()
      tables.push(name, `${name}_shoal_tries`)
      return name
    },
    async refill(table, prefix, count, json) {
      await pool.query(`TRUNCATE ${table}`)
      const insert = `INSERT INTO ${table} SELECT $1::text || n, $2, 1 FROM generate_series(0, $3 - 1) n`
      await pool.query(insert, [prefix, json, count])
    },
    counters: async (table) => countersOf((await pool.query(selectCounters(table))).rows),
  }
}
