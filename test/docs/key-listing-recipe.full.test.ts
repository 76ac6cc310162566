/** Runs the manual's recipe "Listing keys with SQL" on a PostgreSQL server. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { defineService } from '../../src/index.ts'
import { keyedState, postgresStore } from '../../src/keyed/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import { recipeText, runRecipe } from '../support/docs/recipe.ts'

const STATEMENTS = recipeText('keyed-recipes', 'CREATE FUNCTION').split('\n\n')
const openOrders = runRecipe('keyed-recipes', 'async function openOrders', 'openOrders')
/** The last two notes only look like escape sequences. */
const NOTES = ['🍣'.slice(0, 1), '🍣'.slice(1), '\0', '🍣', '\\u0000', '\\ud8']

async function startOrders() {
  const pool = openPool(await freshDatabase())
  const store = postgresStore(pool, 'orders')
  await pool.query(store.schema)
  const net = createTestNetwork({ time: 'real' })
  onTestFinished(() => net.close())
  const Orders = defineService('orders', { version: '1.0.0' }, {})
  const node = await net.node()
  node.on('fault', () => {}) // A failed save also rejects its update.
  const orders = keyedState<object>(node, Orders, { store, timeout: 60_000 })
  const save = (id: string, fields = {}) => orders.update(id, () => ({ restaurant: 'roma', status: 'open', ...fields }))
  async function createIndex(): Promise<void> {
    for (const statement of STATEMENTS) await pool.query(statement)
  }
  return { pool, orders, save, createIndex }
}

describe.skipIf(POSTGRES_MISSING)('listing the open orders of a restaurant', { timeout: 120_000 }, () => {
  it('omits closed and deleted orders, and accepts any text before and after the index is created', async () => {
    const { pool, orders, save, createIndex } = await startOrders()
    for (const [index, note] of NOTES.entries()) await save(`a${index}`, { note })
    for (const id of ['early', 'late', 'closed']) await save(id)
    await orders.delete('early')
    await createIndex()
    for (const [index, note] of NOTES.entries()) await save(`b${index}`, { note })
    await orders.delete('late')
    await save('closed', { status: 'closed' })
    await save('elsewhere', { restaurant: 'tokyo' })

    const ids = ['a', 'b'].flatMap((prefix) => NOTES.map((_, index) => `${prefix}${index}`))
    expect(await openOrders(pool, 'roma')).toEqual(ids)
    expect(await openOrders(pool, 'roma', 'a5')).toEqual(ids.slice(NOTES.length))
    const { rows } = await pool.query("SELECT state FROM orders WHERE id LIKE 'b%' ORDER BY id")
    expect(rows.map(({ state }) => state.note)).toEqual(NOTES)
  })

  it('uses the index', async () => {
    const { pool, createIndex } = await startOrders()
    await pool.query(`INSERT INTO orders (id, state, version)
      SELECT n, json_build_object('restaurant', 'r' || n % 101, 'status', CASE n % 10 WHEN 0 THEN 'open' ELSE 'closed' END), 1
      FROM generate_series(1, 5000) AS n`)
    await createIndex()
    await pool.query('ANALYZE orders')
    let plan = ''
    async function query(text: string, values: unknown[]) {
      plan = JSON.stringify((await pool.query(`EXPLAIN ${text}`, values)).rows)
      return pool.query(text, values)
    }
    expect(await openOrders({ query }, 'r0')).toEqual(['1010', '2020', '3030', '4040'])
    expect(plan).toMatch(/Scan (using|on) open_orders.*Index Cond: [^}]*\{2\}.*restaurant/)
  })

  it('cannot save half a surrogate pair with an index on the plain field', async () => {
    const { pool, save } = await startOrders()
    await pool.query("CREATE INDEX ON orders ((state->>'restaurant'))")
    await save('plain')
    await expect(save('cut', { note: NOTES[0] })).rejects.toThrow()
  })
})
