/** The store of `examples/mysql-store` on the server that `TEST_MYSQL_URL` names. */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { mysqlStore, type Pool } from '../../examples/mysql-store/mysql-store.ts'
import { checkStore, type KeyedStore } from '../../src/keyed/index.ts'
import { expectAlarmsAndDeletion } from './store-scenario.ts'

/** The root package does not install the driver, so its types are not available. */
interface Driver {
  createPool(url: string): Pool & { query(sql: string): Promise<unknown>; end(): Promise<void> }
}

const SERVER_URL = process.env['TEST_MYSQL_URL'] ?? ''
const HAS_DRIVER = existsSync(join(import.meta.dirname, 'node_modules/mysql2'))

beforeEach(({ skip }) => {
  skip(SERVER_URL === '', 'needs a MariaDB database in TEST_MYSQL_URL')
  skip(!HAS_DRIVER, 'needs `npm ci --prefix test/databases --include=dev`')
})

async function freshStore(changedColumn?: string): Promise<Required<KeyedStore>> {
  const driver: Driver = createRequire(import.meta.url)('mysql2/promise')
  const pool = driver.createPool(SERVER_URL)
  const table = `shoal_test_${randomBytes(8).toString('hex')}`
  onTestFinished(async () => void (await pool.query(`DROP TABLE IF EXISTS ${table}`).finally(() => pool.end())))
  const store = mysqlStore(pool, table)
  await pool.query(store.schema)
  if (changedColumn !== undefined) await pool.query(`ALTER TABLE ${table} MODIFY ${changedColumn}`)
  return store
}

it('the MySQL store passes checkStore', async () => {
  await checkStore(await freshStore())
})

it('the MySQL store runs alarms, deletes and purges', async () => {
  await expectAlarmsAndDeletion(await freshStore())
})

it.each([
  ['id VARCHAR(255)', 'differ in case'],
  ['id VARCHAR(255) COLLATE utf8mb4_bin', 'trailing spaces'],
  ['id VARBINARY(255)', '1,024 bytes'],
  ['state TEXT', '200 KB'],
  ['state LONGTEXT CHARACTER SET utf8mb3', 'exact text'],
])('checkStore names the rule that the column "%s" breaks', async (column, rule) => {
  await expect(checkStore(await freshStore(column))).rejects.toThrow(rule)
})
