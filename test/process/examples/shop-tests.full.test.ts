/** Runs `npm test` of `examples/shop`. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { copyShop, shopMissing } from '../../support/docs/example-shop.ts'
import { freshDatabase, POSTGRES_MISSING } from '../../support/docs/postgres.ts'

it.skipIf(shopMissing)('the example passes its type check and its own tests', async () => {
  const cwd = await copyShop()
  onTestFinished(() => rm(cwd, { recursive: true, force: true }))
  // Without a server, the tests of the SQL run on PGlite.
  const env = { ...process.env, TEST_DATABASE_URL: POSTGRES_MISSING ? '' : await freshDatabase() }
  const { stdout } = await promisify(execFile)('npm', ['test'], { cwd, env }).catch((error) => {
    throw new Error(`${error.stdout}${error.stderr}`)
  })
  expect(stdout).toMatch(/ pass [1-9]/)
})
