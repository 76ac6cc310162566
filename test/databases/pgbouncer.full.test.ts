/** `postgresStore` with a URL behind a real PgBouncer. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { createNode, defineService, method } from '../../src/index.ts'
import { checkStore, keyedState, postgresStore } from '../../src/keyed/index.ts'
import { backendOf, heldOpen } from '../support/add-ons/store-backends.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { freePort } from '../support/network/free-ports.ts'
import { temporaryFile } from '../support/temporary-file.ts'
import { until } from '../support/until.ts'

const env = { PATH: `${process.env['PATH']}:/usr/sbin` }
const MISSING = spawnSync('pgbouncer', ['--version'], { env }).status === 0 ? POSTGRES_MISSING : 'needs pgbouncer'
/** PgBouncer refuses to run as root, so root runs it as the user `nobody`. */
const USER = process.getuid?.() === 0 ? ['--user', 'nobody'] : []
const Counters = defineService('counters', { version: '1.0.0' }, { add: method<[id: string], number>() })
const KEYS = Array.from({ length: 30 }, (_, index) => `${index}`)

beforeEach(({ skip }) => skip(MISSING !== undefined, MISSING))

/** Returns the URL that leads to the database through PgBouncer. */
async function startPgBouncer(directUrl: string, settings: readonly string[]): Promise<string> {
  const { hostname, port, pathname, username, password } = new URL(directUrl)
  const listenPort = await freePort()
  const login = `user=${decodeURIComponent(username)} password='${decodeURIComponent(password) || 'unused'}'`
  const lines = [
    '[databases]',
    `shop = host=${hostname} port=${port || 5432} dbname=${pathname.slice(1)} ${login}`,
    '[pgbouncer]',
    'listen_addr = 127.0.0.1',
    `listen_port = ${listenPort}`,
    'unix_socket_dir =',
    'auth_type = any',
    ...settings,
  ]
  const file = temporaryFile(lines.join('\n'), 'pgbouncer.ini')
  const child = spawn('pgbouncer', [...USER, file], { env, stdio: ['ignore', 'ignore', 'pipe'] })
  const closed = once(child, 'close')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await closed
  })
  let log = ''
  child.stderr.on('data', (chunk) => (log += chunk))
  const url = `postgres://shop@127.0.0.1:${listenPort}/shop`
  const pool = openPool(url, { idleTimeoutMillis: 1 })
  await until('PgBouncer accepts queries', () => pool.query('SELECT').catch(() => false), { show: () => log })
  return url
}

async function startInstance(url: string, seeds: readonly string[]) {
  const logger = { debug() {}, info() {}, warn() {}, error() {} }
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', seeds, logger })
  onTestFinished(() => node.close())
  const faults: string[] = []
  node.on('fault', ({ message }) => faults.push(message))
  if (seeds.length > 0) await node.waitForServices([Counters], { timeout: 60_000 })
  const counters = keyedState<number>(node, Counters, { store: postgresStore(url, 'counters'), timeout: 60_000 })
  const add = (id: string) => counters.update(id, (count = 0) => count + 1)
  return { node, faults, add, registration: await node.provide(Counters, { add }) }
}

it.each([
  ['session pooling', ['pool_mode = session']],
  ['transaction pooling', ['pool_mode = transaction', 'default_pool_size = 2']],
  [
    'transaction pooling that ignores lock_timeout',
    ['pool_mode = transaction', 'default_pool_size = 2', 'ignore_startup_parameters = lock_timeout'],
  ],
])('with %s, an instance serves beside an instance with a direct URL, and loses no update', async (_, settings) => {
  const directUrl = await freshDatabase()
  const url = await startPgBouncer(directUrl, settings)
  const pooled = await startInstance(url, [])
  const direct = await startInstance(directUrl, [pooled.node.address])
  for (let round = 0; round < 3; round++) await Promise.all(KEYS.flatMap((key) => [pooled.add(key), direct.add(key)]))
  expect(await queryRows(directUrl, 'SELECT DISTINCT state::text FROM counters')).toEqual(['6'])
  await checkStore(postgresStore(url, 'checked'))
  expect([pooled.registration.status, direct.registration.status]).toEqual(['running', 'running'])
  const faults = [...pooled.faults, ...direct.faults].filter((fault) => /keyed state|store/.test(fault))
  expect(faults.filter((fault) => !fault.includes('takes over'))).toEqual([expect.stringContaining('ALTER ROLE')])
})

it('a store behind PgBouncer no longer asks for a lock timeout once its sessions have one', async () => {
  const directUrl = await freshDatabase()
  async function warningsOfStart(): Promise<string[]> {
    const warnings: string[] = []
    const store = heldOpen(postgresStore(await startPgBouncer(directUrl, ['pool_mode = transaction']), 'lots'))
    await backendOf(store).check((text) => warnings.push(text))
    return warnings
  }
  const [advice = ''] = await warningsOfStart()
  // The other tests share this role, so the setting is limited to one database.
  const scope = ` IN DATABASE ${new URL(directUrl).pathname.slice(1)} SET `
  await queryRows(directUrl, advice.slice(advice.indexOf('ALTER ROLE')).replace(' SET ', scope))
  expect(await warningsOfStart()).toEqual([])
})
