/** Runs the benchmark suite `keyed` briefly, on real processes. Nothing here depends on speed. */
import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { parseCommandLine } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import { type Result, tablesOf } from '../report/result.ts'
import { keyedSuite } from '../suites/keyed.ts'

async function run(url: string): Promise<Result> {
  vi.stubEnv('DATABASE_URL', url)
  onTestFinished(() => void vi.unstubAllEnvs())
  const command = parseCommandLine(['keyed', '--quick', '--repeats', '1'], ['keyed'], () => [])
  if (command.do !== 'run') throw new Error('the command line asks for no run')
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const result = await runSuites([keyedSuite], command.options, owner, new AbortController().signal)
  expect(result.misses).toEqual([])
  expect(result.figures.filter(({ values: [value = 0] }) => !(value > 0 && Number.isFinite(value)))).toEqual([])
  return result
}

it('the keyed suite measures keys in memory and in SQLite without DATABASE_URL, and says what is missing', async () => {
  const { figures, suites } = await run('')
  const titles = tablesOf(figures, 'keyed').map(({ title }) => title)
  expect(titles).toEqual([
    'Warm get, 64 in flight',
    'Ten times the keys',
    'A second instance starts',
    'Documents of 2 KB in SQLite, 64 in flight',
    'Durable updates in SQLite, 64 in flight',
  ])
  expect(suites[0]?.notes.join()).toContain('NOT MEASURED: set DATABASE_URL')
})

it('the keyed suite measures handlers, stores and backlogs on PostgreSQL, prints its settings and drops its tables', async ({
  skip,
}) => {
  const url = process.env['TEST_DATABASE_URL'] ?? ''
  if (url === '') skip('needs a PostgreSQL server in TEST_DATABASE_URL')
  const database = new pg.Pool({ connectionString: url })
  onTestFinished(() => database.end())
  const listTables = async () => (await database.query('SELECT relname FROM pg_stat_user_tables ORDER BY 1')).rows
  const tables = await listTables()
  const { figures, suites } = await run(url)
  expect(figures.filter(({ column }) => column === 'stateless')).toHaveLength(12)
  expect(figures.filter(({ column }) => column === 'hand-written')).toHaveLength(8)
  expect(figures.filter(({ column }) => column === 'drain rate')).toHaveLength(6)
  expect(figures.filter(({ column }) => column === 'concurrent updates').map(({ row }) => row)).toContain('0 alarms')
  expect(suites[0]?.notes.join()).toMatch(/1000 alarms, trackAttempts: \d+ attempts were recorded/)
  expect(suites[0]?.notes.join()).toMatch(/fsync = (on|off), synchronous_commit = \w+/)
  expect(await listTables()).toEqual(tables)
})
