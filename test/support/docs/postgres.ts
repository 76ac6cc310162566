/**
 * Gives each test an empty database on the PostgreSQL server that `TEST_DATABASE_URL` names. `.ci/run` starts such a
 * server. Statements are sent with `psql`, so that the root package needs no database driver.
 */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'

const SERVER_URL = process.env['TEST_DATABASE_URL'] ?? ''

/** Why the tests that need PostgreSQL are skipped, or `undefined` if a server is given. */
export const POSTGRES_MISSING: string | undefined =
  SERVER_URL === '' ? 'needs a PostgreSQL server in TEST_DATABASE_URL' : undefined

/** Runs a statement on a connection of its own. Returns one string for each row, with `|` between the columns. */
export async function queryRows(url: string, statement: string): Promise<string[]> {
  const flags = ['--no-psqlrc', '--no-password', '--quiet', '--tuples-only', '--no-align']
  const { stdout } = await promisify(execFile)('psql', [...flags, '--dbname', url, '--command', statement], {
    timeout: 120_000,
  })
  return stdout.split(/\r?\n/).filter((row) => row !== '')
}

/**
 * Creates an empty database and returns its URL. Call it inside a test. The database is dropped when the test has
 * finished, after the `afterEach` hooks and the `onTestFinished` hooks that were added later.
 */
export async function freshDatabase(): Promise<string> {
  if (POSTGRES_MISSING !== undefined) throw new Error(`This test ${POSTGRES_MISSING}.`)
  const name = `shoal_test_${randomBytes(8).toString('hex')}`
  onTestFinished(async () => {
    await queryRows(SERVER_URL, `DROP DATABASE IF EXISTS ${name} WITH (FORCE)`)
  })
  await queryRows(SERVER_URL, `CREATE DATABASE ${name}`)
  const url = new URL(SERVER_URL)
  url.pathname = name
  return url.href
}
