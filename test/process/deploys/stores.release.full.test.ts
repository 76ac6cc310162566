/** Restarts a service with each built-in store under PM2 and `node --watch`. No healthy instance may be refused. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished, type TestContext } from 'vitest'
import { createNode, defineService, method } from '../../../src/index.ts'
import { pm2In } from '../../support/docs/pm2.ts'
import { freshDatabase, POSTGRES_MISSING } from '../../support/docs/postgres.ts'
import { freePortRange } from '../../support/network/free-ports.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const WORKERS = 2
const STORES = {
  sqliteStore: "sqliteStore('state.db', 'counters')",
  postgresStore: "postgresStore(process.env.DATABASE_URL, 'counters')",
  memoryStore: 'memoryStore()',
}
type Store = keyof typeof STORES

const Counters = defineService(
  'counters',
  { version: '1.0.0' },
  { add: method<[id: string], { pid: number; count: number }>({ key: (id) => id }) },
)

/** The program sees the instances that are listed, including its predecessors, before it provides its own. */
const programOf = (store: Store, closes: boolean): string => `
import { appendFileSync } from 'node:fs'
import { closeOnSignal, createNode, defineService, method } from 'shoal'
import { keyedState, ${store} } from 'shoal/keyed'
const Counters = defineService('counters', { version: '1.0.0' }, { add: method({ key: (id) => id }) })
const node = await createNode({ rpc: { bind: process.env.RPC_RANGE } })
${closes ? 'closeOnSignal(node)' : ''}
node.on('fault', ({ message }) => appendFileSync('faults.log', message + '\\n'))
await node.waitForServices(['caller'], { timeout: 120_000 })
const counters = keyedState(node, Counters, { store: ${STORES[store]} })
const add = async (id) => ({ pid: process.pid, count: await counters.update(id, (count = 0) => count + 1) })
await node.provide(Counters, { add })
process.send?.('ready')
`

async function setUp(store: Store, closes: boolean, { skip }: TestContext) {
  skip(store === 'postgresStore' && POSTGRES_MISSING !== undefined, POSTGRES_MISSING)
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const { folder } = built
  const save = () => writeFile(join(folder, 'server.mjs'), programOf(store, closes))
  await save()
  await writeFile(join(folder, 'faults.log'), '')
  const keys = [randomBytes(32).toString('base64')]
  const caller = await createNode({ cluster: 'stores', bind: '127.0.0.1:0', keys })
  onTestFinished(() => caller.close())
  await caller.provide('caller', { ping() {} })
  const [gossip, rpc] = [await freePortRange(WORKERS + 2), await freePortRange(WORKERS + 2)]
  const env = {
    SHOAL_CLUSTER: 'stores',
    SHOAL_BIND: gossip.text,
    SHOAL_SEEDS: caller.address,
    RPC_RANGE: rpc.text,
    DATABASE_URL: store === 'postgresStore' ? await freshDatabase() : '',
  }

  const pids = new Set<number>()
  const counts = new Map<string, number>()
  const lost: string[] = []
  const counters = caller.stub(Counters, { timeout: 5_000 })
  async function add(key: string): Promise<void> {
    const { pid, count } = await counters.add(key)
    if (count <= (counts.get(key) ?? 0)) lost.push(`${key} went from ${counts.get(key)} to ${count}`)
    pids.add(pid)
    counts.set(key, count)
  }
  const faults = async () => (await readFile(join(folder, 'faults.log'), 'utf8')).split('\n')
  const refusals = async () => (await faults()).filter((fault) => /does not share|cannot be written/.test(fault))

  /** Updates 20 keys in each round, until `count` processes have answered in total. */
  async function updateUntil(count: number): Promise<void> {
    async function round(): Promise<boolean> {
      await Promise.allSettled(Array.from({ length: 20 }, (_, index) => add(`${index}`)))
      expect(await refusals()).toEqual([])
      return pids.size >= count
    }
    await until(`${count} processes have answered`, round, { within: 180_000, every: 100, show: () => [...pids] })
  }
  return { folder, env, keys, save, lost, updateUntil }
}

it.for<Store>(['sqliteStore', 'postgresStore'])(
  'with %s, pm2 start, reload and restart refuse no worker and lose no update',
  async (store, context) => {
    const { folder, env, keys, lost, updateUntil } = await setUp(store, true, context)
    const app = { name: 'counters', script: 'server.mjs', exec_mode: 'cluster', instances: WORKERS, env }
    const waits = { wait_ready: true, listen_timeout: 120_000, kill_timeout: 60_000 }
    const config = JSON.stringify({ apps: [{ ...app, ...waits }] })
    await writeFile(join(folder, 'ecosystem.config.cjs'), `module.exports = ${config}`)
    const pm2 = pm2In(folder)
    for (const [index, command] of ['start', 'reload', 'restart'].entries())
      await Promise.all([pm2([command, 'ecosystem.config.cjs'], keys), updateUntil((index + 1) * WORKERS)])
    expect(lost).toEqual([])
  },
)

it.for<[Store, string]>([
  ['sqliteStore', 'with'],
  ['sqliteStore', 'without'],
  ['postgresStore', 'without'],
  ['memoryStore', 'with'],
  ['memoryStore', 'without'],
])('with %s, node --watch restarts a program %s closeOnSignal, and no start is refused', async (given, context) => {
  const [store, closes] = given
  const { folder, env, keys, save, lost, updateUntil } = await setUp(store, closes === 'with', context)
  const options = { cwd: folder, env: { ...env, SHOAL_KEYS: keys.join() }, detached: true, stdio: 'ignore' } as const
  const watcher = spawn(process.execPath, ['--watch', 'server.mjs'], options)
  const closed = once(watcher, 'close')
  onTestFinished(async () => {
    if (watcher.pid !== undefined) process.kill(-watcher.pid, 'SIGKILL')
    await closed
  })
  await updateUntil(1)
  for (const count of [2, 3]) {
    await save()
    await updateUntil(count)
  }
  if (store !== 'memoryStore') expect(lost).toEqual([])
})
