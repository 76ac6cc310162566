/** Repeats the idempotent write of the guide "Timeouts and retries". */
import { readFileSync } from 'node:fs'
import pg from 'pg'
import { RpcError } from 'shoal'
import { compare, startCaller, startProvider } from './placements.mjs'

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL })
await pool.query(readFileSync(new URL('./guide/deposits.sql', import.meta.url), 'utf8'))
const openAccount = () => pool.query("INSERT INTO accounts VALUES ('ada', 0)")

globalThis.transaction = async (work) => {
  const connection = await pool.connect()
  try {
    await connection.query('BEGIN')
    const result = await work((sql, values) => connection.query(sql, values))
    await connection.query('COMMIT')
    return result
  } catch (error) {
    await connection.query('ROLLBACK')
    throw error
  } finally {
    connection.release()
  }
}

await openAccount()
const provider = await startProvider()
const { deposit } = await import('./guide/deposits.js')

await compare(provider, await startCaller(provider, 'accounts'), async (caller) => {
  globalThis.node = caller
  await pool.query('TRUNCATE accounts, deposits')
  const first = () => deposit('first', 'ada', 100)
  const rolledBack = await first().catch((error) => error.message)
  await openAccount()
  const overlapping = await Promise.all([first(), first(), first()])
  const reused = await deposit('first', 'ada', 999).catch((error) => error.message)
  return { rolledBack, overlapping, reused, next: await deposit('second', 'ada', 50), late: await first() }
})
await pool.end()

// The only provider dies during the first call, so the repeats find no instance.
const failures = [new RpcError('CONNECTION_LOST', 'the provider died', { executed: 'maybe' })]
const noInstances = new RpcError('NO_INSTANCES', 'no provider is left', { executed: 'no' })
globalThis.node = { stub: () => ({ deposit: () => Promise.reject(failures.shift() ?? noInstances) }) }
console.log(JSON.stringify(await deposit('third', 'ada', 1).catch(({ executed }) => ({ executed }))))
