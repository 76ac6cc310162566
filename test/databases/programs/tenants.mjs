/** Calls the guide's lazy Knex queries for two tenants at once, and without a tenant. */
import { once } from 'node:events'
import { compare, startCaller, startProvider } from './placements.mjs'

const provider = await startProvider()
const { sql } = await import('./guide/tenants.js')
await sql.raw("CREATE TABLE notes AS SELECT 'b' AS tenant")

await compare(provider, await startCaller(provider, 'notes'), async (caller) => {
  const call = (method, tenant) => caller.remote('notes', method, [], { headers: { tenant } })
  await sql('notes').insert({ tenant: 'a' })
  const lists = await Promise.all([call('list', 'a'), call('list', 'b')])
  const withoutTenant = await caller.remote('notes', 'list', []).catch((error) => error.message)
  await Promise.all([once(sql, 'query-response'), call('clear', 'a')])
  return { lists, withoutTenant, remaining: await sql('notes') }
})
await sql.destroy()
