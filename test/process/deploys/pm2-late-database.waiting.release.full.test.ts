/** Runs the guide's recipe for PM2 while PostgreSQL is still unreachable, as after a reboot. */
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { expect, it, onTestFinished } from 'vitest'
import { keepCalling, pm2Advice } from '../../support/docs/pm2.ts'
import { createPm2App } from '../../support/docs/pm2-app.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../../support/docs/postgres.ts'
import { recipeText } from '../../support/docs/recipe.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { until } from '../../support/until.ts'

/** PM2 waits `listen_timeout` for each worker in turn, so two workers outlast the default `startTimeout`. */
const WORKERS = 2

/** Forwards the connections to a port of 127.0.0.1 to the database. */
function openRelay(port: number, database: URL): void {
  const relay = createServer((socket) => {
    pipeline(socket, connect(Number(database.port || 5432), database.hostname), socket, () => {})
  }).listen(port, '127.0.0.1')
  onTestFinished(() => void relay.close())
}

it.skipIf(POSTGRES_MISSING)('PM2 workers that start before their database serve once it is reachable', async () => {
  const database = await freshDatabase()
  const port = await freePort()
  const relayed = Object.assign(new URL(database), { host: `127.0.0.1:${port}` })
  const [storeSetUp] = recipeText('../reference/keyed-state', 'const storePool').split('await storePool.query')
  const app = await createPm2App(WORKERS)
  app.install({
    setUp: `import pg from '${import.meta.resolve('pg')}'
      import { postgresStore } from 'shoal/keyed'
      process.env.DATABASE_URL = '${relayed}'
      ${storeSetUp}`,
    start: 'await storePool.query(store.schema)',
  })
  await app.pm2(pm2Advice(/`pm2 (start .*?)`/).split(' '))
  const caller = await app.join()
  await until('all workers have joined', () => caller.members().length === WORKERS + 1)
  expect(caller.getInstances('users')).toEqual([])

  openRelay(port, new URL(database))
  await caller.waitForServices(['users'], { min: WORKERS, timeout: 60_000 })
  const { pids, failures, stop } = keepCalling(caller.stub<{ pid(): number }>('users', { timeout: 60_000 }).pid)
  await until('all workers have answered', () => pids.size >= WORKERS, { show: () => failures })
  await stop()
  expect(failures).toEqual([])
  expect(pids, 'no worker was restarted').toEqual(new Set(app.started()))
  expect(await queryRows(database, 'SELECT count(*) FROM lots')).toEqual(['0'])
})
