/** Resumes the guide's pool, and calls it before and after the server closes its idle connection. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import pg from 'pg'
import { compare, startCaller, startProvider } from './placements.mjs'

const admin = new pg.Client(process.env.DATABASE_URL)
await admin.connect()
await admin.query("CREATE TABLE stock AS SELECT 'book' AS item")
const connect = mock.method(pg.Pool.prototype, 'connect')
const provider = await startProvider()
const provide = mock.method(provider, 'provide')
await import('./guide/pool.js')
const stock = await provide.mock.calls[0].result
await stock.deactivate()
await stock.resume()
const pool = connect.mock.calls.at(-1).this
assert.equal(pool.idleCount, 1)

await compare(provider, await startCaller(provider, 'stock'), async (caller) => {
  const before = await caller.remote('stock', 'list', [])
  const removed = new Promise((resolve) => pool.once('remove', resolve))
  await admin.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()`)
  await removed
  return { before, after: await caller.remote('stock', 'list', []) }
})
assert.equal(pool.ended, true)
await admin.end()
