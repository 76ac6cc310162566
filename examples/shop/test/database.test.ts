/** Runs the database service on PGlite in memory, or on the empty database that `TEST_DATABASE_URL` names. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import test, { after } from 'node:test'
import { createNode, isRpcError } from 'shoal'
import { Database } from '../src/contracts.js'
import { startDatabase } from '../src/database.js'
import { openEmbedded, openPool } from '../src/sql.js'

const url = process.env.TEST_DATABASE_URL
const sql = await (url ? openPool(url, () => {}) : openEmbedded())
const node = await createNode({ cluster: 'shop-test', bind: '127.0.0.1:0', seeds: [] })
await startDatabase(node, sql)
const database = node.stub(Database, { timeout: 120_000 })

after(async () => {
  await node.close()
  await sql.close()
})

/** Fills the cart of a new user, and returns the draft of an order for that cart. */
async function newDraft() {
  const user = randomUUID()
  await database.writeCartItem({ user, sku: 'mug', quantity: 2 })
  await database.writeCartItem({ user, sku: 'kettle', quantity: 1 })
  const items = await database.readCart({ user })
  return { user, idempotencyKey: 'key-1', email: `${user}@example.com`, items, cents: 6_300 }
}

async function outboxOf({ email }: { email: string }, except: number[] = []) {
  return (await database.readOutbox({ except, limit: 1_000 })).filter(({ data }) => data.email === email)
}

test('simultaneous inserts with one key store one order and one outbox row', async () => {
  const draft = await newDraft()
  const orders = await Promise.all(Array.from({ length: 8 }, () => database.insertOrder(draft, {})))
  for (const order of orders) assert.deepEqual(order, await database.findOrder(draft))
  assert.equal((await outboxOf(draft)).length, 1)
  assert.deepEqual(await database.readCart(draft), [])
})

test('simultaneous inserts with different keys sell a cart only once', async () => {
  const draft = await newDraft()
  const drafts = Array.from({ length: 8 }, (_, n) => ({ ...draft, idempotencyKey: `key-${n}` }))
  await Promise.allSettled(drafts.map((each) => database.insertOrder(each, {})))
  const orders = await Promise.all(drafts.map((each) => database.findOrder(each)))
  assert.equal(orders.filter(Boolean).length, 1)
})

test('an order for a changed cart is rolled back, and leaves the cart alone', async () => {
  const draft = await newDraft()
  await database.writeCartItem({ user: draft.user, sku: 'mug', quantity: 3 })
  await database.writeCartItem({ user: draft.user, sku: 'kettle', quantity: 0 })
  await assert.rejects(database.insertOrder(draft, {}), (error) => isRpcError(error, Database.errors.CART_CHANGED))
  assert.equal(await database.findOrder(draft), undefined)
  assert.deepEqual(await database.readCart(draft), [{ sku: 'mug', quantity: 3 }])
})

test('an order is rolled back if its outbox row cannot be written', async () => {
  const draft = await newDraft()
  node.on('fault', () => {})
  await assert.rejects(database.insertOrder(draft, { traceparent: '\0' })) // jsonb cannot store this character
  assert.equal(await database.findOrder(draft), undefined)
  assert.deepEqual(await database.readCart(draft), draft.items)
})

test('an outbox row counts its attempts, and can be skipped and deleted', async () => {
  const draft = await newDraft()
  await database.insertOrder(draft, { traceparent: 'parent' })
  const [row] = await outboxOf(draft)
  assert.ok(row)
  await database.countAttempt(row.id)
  assert.deepEqual(await outboxOf(draft), [{ ...row, trace: { traceparent: 'parent' }, attempts: 1 }])
  assert.deepEqual(await outboxOf(draft, [row.id]), [])
  await database.deleteOutboxRow(row.id)
  assert.deepEqual(await outboxOf(draft), [])
})

test('an order can be marked as mailed twice', async () => {
  const id = randomUUID()
  assert.equal(await database.wasMailed(id), false)
  await Promise.all([database.markMailed(id), database.markMailed(id)])
  assert.equal(await database.wasMailed(id), true)
})

test('a report of the sales replaces an earlier report of the same minute', async () => {
  const { placedAt } = await database.insertOrder(await newDraft(), {})
  const minute = new Date(0).toISOString()
  await database.saveReport({ minute, ...(await database.sumSales({ from: placedAt, to: placedAt })) })
  assert.deepEqual(await database.readReports(), [{ minute, orders: 0, cents: 0 }])
  await database.saveReport({ minute, ...(await database.sumSales({ from: placedAt, to: placedAt + 1 })) })
  assert.deepEqual(await database.readReports(), [{ minute, orders: 1, cents: 6_300 }])
})

test('the pool replaces a connection that is lost during a transaction', { skip: !url }, async () => {
  await assert.rejects(sql.transaction((query) => query('SELECT pg_terminate_backend(pg_backend_pid())')))
  assert.equal((await database.insertOrder(await newDraft(), {})).cents, 6_300)
})

test('the idle timeout is set for each transaction, because PgBouncer refuses it for a connection', {
  skip: !url,
}, async () => {
  const text = "SELECT setting, source FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"
  assert.deepEqual(await sql.transaction((query) => query(text)), [{ setting: '30000', source: 'session' }])
  assert.notEqual((await sql.query<{ source: string }>(text))[0]?.source, 'client')
})
