/** Drizzle on the pool of "Databases and ORMs", with the guide's transaction and time limit. */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import pg from 'pg'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { INITDB_MISSING, startPostgres, startProxy } from '../support/docs/postgres-server.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'
import { until } from '../support/until.ts'

type Work = (transaction: { execute(sql: string): Promise<unknown> }) => Promise<unknown>

/** The root package does not install the ORMs, so their types are not available. */
const require = createRequire(import.meta.url)

beforeEach(({ skip }) => {
  skip(INITDB_MISSING !== undefined, INITDB_MISSING)
  skip(!existsSync(join(import.meta.dirname, 'node_modules')), 'needs `npm ci --prefix test/databases --include=dev`')
})

async function start(extra: pg.PoolConfig = {}) {
  const server = await startPostgres()
  const proxy = await startProxy(server.socket)
  await server.query('CREATE TABLE orders (id integer)')
  const connectionString = `postgres://postgres@127.0.0.1:${proxy.port}/postgres`
  const pool: pg.Pool = await runCode(
    `async function open() { ${recipeText('databases', "import pg from 'pg'").replace(/^import .*/, '')}; return pool }`,
    'open()',
    {
      pg: {
        Pool: function Pool(config: pg.PoolConfig) {
          return new pg.Pool({ ...config, connectionString, ...extra })
        },
      },
      node: { provide: (_name: string, _handlers: object, hooks: { start(): Promise<void> }) => hooks.start() },
      console: { error() {} },
    },
  )
  // `end` never resolves if a client has leaked.
  onTestFinished(() => void pool.end())
  const transaction: (work: Work) => Promise<void> = runCode(
    `async function transaction(work) { ${recipeText('databases', 'const client = await pool.connect()')} }`,
    'transaction',
    { pool, drizzle: require('drizzle-orm/node-postgres').drizzle },
  )
  let acknowledged = 0
  /** Runs one transaction for each connection of the pool, and returns how many have succeeded. */
  async function fillPool(statement = 'SELECT'): Promise<number> {
    const work: Work = (tx) => tx.execute('INSERT INTO orders VALUES (1)').then(() => tx.execute(statement))
    const results = await Promise.allSettled(Array.from({ length: pool.options.max }, () => transaction(work)))
    const succeeded = results.filter(({ status }) => status === 'fulfilled').length
    acknowledged += succeeded
    return succeeded
  }
  /** A client can return to the pool just before its socket closes, and then fails one more transaction. */
  async function expectRecovery(): Promise<void> {
    await until('ten transactions succeed', async () => (await fillPool()) === 10, { every: 100 })
    expect(pool.idleCount).toBe(pool.totalCount)
    expect(await server.query('SELECT FROM orders')).toHaveLength(acknowledged)
  }
  return { server, proxy, pool, fillPool, expectRecovery }
}

it('the pool keeps all its connections after a restart has failed the BEGIN of each', async () => {
  const { server, proxy, pool, fillPool, expectRecovery } = await start()
  expect(await fillPool()).toBe(10)
  // The pool learns of the restart only after its clients have sent BEGIN.
  proxy.pause()
  await server.restart()
  const failing = fillPool()
  await until('all clients are in use', () => pool.idleCount === 0)
  proxy.resume()
  expect(await failing).toBe(0)
  await expectRecovery()
})

it('a backend that is killed in a transaction fails only that transaction, and commits none of it', async () => {
  const { fillPool, expectRecovery } = await start()
  expect(await fillPool('SELECT pg_terminate_backend(pg_backend_pid())')).toBe(0)
  await expectRecovery()
})

it('the time limit of the guide frees a pool of slow transactions, and loses no later write', async () => {
  const [, option = ''] = /set `(\w+)`/.exec(recipeText('databases', 'To keep slow queries')) ?? []
  const { fillPool, expectRecovery } = await start({ [option]: 4_000 })
  expect(await fillPool('SELECT pg_sleep(12)')).toBe(0)
  await expectRecovery()
})
