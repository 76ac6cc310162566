/** Sends a decimal through PostgreSQL's `numeric` type and back, between two nodes from the guide. */
import { Decimal } from 'decimal.js'
import pg from 'pg'
import { node as provider } from './guide/types.js'
import { compare } from './placements.mjs'

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL })
await provider.provide('prices', {
  async double(price) {
    const { rows } = await pool.query('SELECT $1::numeric * 2 AS total', [price.toFixed()])
    return new Decimal(rows[0].total)
  },
})
process.env.SHOAL_SEEDS = provider.address
// The query string makes Node.js run the module again.
const { node: second } = await import('./guide/types.js?second')
await second.waitForServices(['prices'])

await compare(provider, second, async (caller) => {
  const total = await caller.remote('prices', 'double', [new Decimal('9007199254740993.01')])
  return { total, isDecimal: total instanceof Decimal }
})
await pool.end()
