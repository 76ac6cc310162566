/** Runs the networking guide's recipe for seeds from a table, with real sockets and PostgreSQL. */
import pg from 'pg'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../../support/docs/postgres.ts'
import { recipeText, runCode } from '../../support/docs/recipe.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { until } from '../../support/until.ts'

interface Program {
  readonly node: ShoalNode
  readonly pool: pg.Pool
  readonly seeds: () => Promise<string[]>
  /** The callbacks of the recipe's running intervals, which the test calls instead of waiting. */
  readonly intervals: ReadonlySet<() => unknown>
  readonly warnings: readonly string[]
  /** Closes the node without leaving, which looks like a crash, and runs the recipe's `afterClose`. */
  readonly stop: () => Promise<void>
}

beforeEach(({ skip }) => skip(POSTGRES_MISSING !== undefined, POSTGRES_MISSING))

async function databaseWithTable(): Promise<string> {
  const url = await freshDatabase()
  await queryRows(url, recipeText('networking', 'CREATE TABLE shoal_seeds'))
  return url
}

/** Makes one database close its connections and refuse new ones. Returns a function that ends the outage. */
async function startOutage(url: string): Promise<() => Promise<unknown>> {
  const server = process.env['TEST_DATABASE_URL'] ?? ''
  const name = new URL(url).pathname.slice(1)
  await queryRows(server, `ALTER DATABASE ${name} ALLOW_CONNECTIONS false`)
  await queryRows(server, `SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '${name}'`)
  return () => queryRows(server, `ALTER DATABASE ${name} ALLOW_CONNECTIONS true`)
}

async function start(url: string): Promise<Program> {
  const port = await freePort() // never the same port twice
  const intervals = new Set<() => unknown>()
  const warnings: string[] = []
  let stop = async (): Promise<void> => {}
  onTestFinished(() => stop())
  const source = `async function main() {
    ${recipeText('networking', '// database-seeds.ts')}
    return { node, pool, seeds }
  }`
  const started: Pick<Program, 'node' | 'pool' | 'seeds'> = await runCode(source, 'main()', {
    pg,
    process: { env: { DATABASE_URL: url } },
    console: { warn: (text: string) => warnings.push(text) },
    createNode: (options: NodeOptions) => createNode({ ...options, cluster: 'shop', bind: `127.0.0.1:${port}` }),
    closeOnSignal(node: ShoalNode, { afterClose }: { afterClose: () => Promise<void> }): void {
      let stopped: Promise<void> | undefined
      stop = () => (stopped ??= node.close().then(afterClose))
    },
    setInterval(callback: () => unknown): unknown {
      intervals.add(callback)
      return callback
    },
    clearInterval: (callback: () => unknown) => intervals.delete(callback),
  })
  await started.node.provide('echo', { name: () => started.node.name })
  return { ...started, intervals, warnings, stop }
}

async function runIntervals(programs: readonly Program[]): Promise<void> {
  for (const { intervals } of programs) for (const callback of intervals) await callback()
}

async function expectCallsBetween(programs: readonly Program[]): Promise<void> {
  await until('a full cluster', () => programs.every(({ node }) => node.getNodes('echo').length === programs.length))
  for (const { node } of programs) {
    for (const name of programs.map((program) => program.node.name))
      expect(await node.call('echo', 'name', [], { nodes: [name] })).toBe(name)
  }
}

const addressesOf = (programs: readonly Program[]): Set<string> => new Set(programs.map(({ node }) => node.address))
const storedAddresses = async (url: string): Promise<Set<string>> =>
  new Set(await queryRows(url, 'SELECT address FROM shoal_seeds'))
const expireRows = (url: string): Promise<unknown> =>
  queryRows(url, "UPDATE shoal_seeds SET expires_at = expires_at - interval '30 seconds'")

it('nodes that all restart at new addresses form a cluster again, and remove the expired rows', async () => {
  const url = await databaseWithTable()
  const before = await Promise.all([start(url), start(url), start(url)])
  await expectCallsBetween(before)
  await Promise.all(before.map(({ stop }) => stop()))
  expect(await storedAddresses(url)).toEqual(addressesOf(before))

  const after = await Promise.all(before.map(() => start(url)))
  await expectCallsBetween(after)
  await expireRows(url)
  expect(await after[0]?.seeds()).toEqual([])
  await runIntervals(after)
  expect(await storedAddresses(url)).toEqual(addressesOf(after))
})

it('a cluster keeps working in a database outage, and a node that starts during the outage joins later', async () => {
  const url = await databaseWithTable()
  const running = [await start(url), await start(url)]
  await expectCallsBetween(running)
  await expireRows(url)

  const endOutage = await startOutage(url)
  await runIntervals(running)
  const late = await start(url)
  const all = [...running, late]
  for (const { warnings } of all) expect(warnings).not.toEqual([])
  await expectCallsBetween(running)
  expect(late.node.members()).toHaveLength(1)

  await endOutage()
  await runIntervals(all)
  await expectCallsBetween(all)
  expect(await storedAddresses(url)).toEqual(addressesOf(all))
})

it('the recipe stops its timer and closes its pool after the node has closed', async () => {
  const { intervals, pool, stop } = await start(await databaseWithTable())
  expect(intervals.size).toBe(1)
  await stop()
  expect(intervals.size).toBe(0)
  expect(pool.ended).toBe(true)
})
