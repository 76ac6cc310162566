/** Runs the services as real nodes on an in-memory network. Time is virtual, so a test can cover minutes. */
import assert from 'node:assert/strict'
import test, { type TestContext } from 'node:test'
import { isRpcError, type Middleware } from 'shoal'
import { createTestNetwork } from 'shoal/testing'
import { startCart } from '../src/cart.js'
import { reviewCarts } from '../src/cart-review.js'
import { startCatalog } from '../src/catalog.js'
import { startCheckout } from '../src/checkout.js'
import { Cart, Checkout, Database, Frontend } from '../src/contracts.js'
import { startFrontend } from '../src/frontend.js'
import { type Mail, startMailer } from '../src/mailer.js'
import { startOutboxRelay } from '../src/outbox.js'
import { scheduleSalesReports, writeSalesReport } from '../src/sales-report.js'
import { startFakeDatabase } from './fake-database.js'

const ADA = { user: 'ada', idempotencyKey: 'key-1', email: 'ada@example.com' }
const BOB = { user: 'bob', idempotencyKey: 'key-1', email: 'bob@example.com' }

/** Starts a shop without a mail worker. Ada has two mugs in her cart, and Bob has a kettle. */
async function openShop(t: TestContext, databaseMiddleware: Middleware[] = []) {
  const net = createTestNetwork({ latencyMs: 5 })
  t.after(() => net.close())
  const web = await net.node({ name: 'web' })
  const checkouts = [await net.node({ name: 'checkout-1' }), await net.node({ name: 'checkout-2' })]
  const jobs = await net.node({ name: 'jobs' })
  const databaseNode = await net.node({ name: 'database', use: databaseMiddleware })
  const services = [startFrontend(web), startCatalog(web), startCart(web), startFakeDatabase(databaseNode)]
  await net.run(Promise.all([...services, ...checkouts.map(startCheckout), startOutboxRelay(jobs)]))
  await net.settled()

  const shop = web.stub(Frontend)
  const database = web.stub(Database)
  await net.run(shop.setQuantity({ user: 'ada', sku: 'mug', quantity: 2 }))
  await net.run(shop.setQuantity({ user: 'bob', sku: 'kettle', quantity: 1 }))
  return {
    net,
    web,
    checkouts,
    jobs,
    shop,
    sales: () => net.run(database.sumSales({ from: 0, to: Number.MAX_SAFE_INTEGER })),
    outbox: () => net.run(database.readOutbox({ except: [], limit: 100 })),
  }
}

test('a repeated request returns the first order, and leaves a new cart alone', async (t) => {
  const { net, shop, sales } = await openShop(t)
  const order = await net.run(shop.order(ADA))
  assert.deepEqual(await net.run(shop.cart({ user: 'ada' })), { items: [], cents: 0 })

  await net.run(shop.setQuantity({ user: 'ada', sku: 'sencha', quantity: 1 }))
  assert.deepEqual(await net.run(shop.order(ADA)), order)
  assert.deepEqual(await sales(), { orders: 1, cents: 2_400 })
  assert.equal((await net.run(shop.cart({ user: 'ada' }))).cents, 850)
})

test('simultaneous requests with one key create one order and one outbox row', async (t) => {
  const { net, shop, sales, outbox } = await openShop(t)
  const orders = await net.run(Promise.all([shop.order(ADA), shop.order(ADA), shop.order(ADA)]))
  assert.equal(new Set(orders.map(({ id }) => id)).size, 1)
  assert.equal((await sales()).orders, 1)
  assert.equal((await outbox()).length, 1)
})

test('simultaneous requests with different keys sell a cart only once', async (t) => {
  const { net, shop, sales } = await openShop(t)
  const both = Promise.all([shop.order(ADA), shop.order({ ...ADA, idempotencyKey: 'key-2' })])
  await assert.rejects(net.run(both), (error) => isRpcError(error, Frontend.errors.CART_CHANGED))
  assert.equal((await sales()).orders, 1)
})

test('a key belongs to one request of one user', async (t) => {
  const { net, shop } = await openShop(t)
  await net.run(shop.order(ADA))
  const other = shop.order({ ...ADA, email: 'eve@example.com' })
  await assert.rejects(net.run(other), (error) => isRpcError(error, Frontend.errors.KEY_REUSED))
  assert.equal((await net.run(shop.order(BOB))).cents, 3_900)
})

test('a checkout that crashes after the commit fails over without a second order', async (t) => {
  let committedBy: string | undefined
  const noteCommit: Middleware = async ({ method, caller }, next) => {
    const result = await next()
    if (method === 'insertOrder') committedBy = caller.node
    return result
  }
  const { net, checkouts, shop, sales } = await openShop(t, [noteCommit])
  const ordering = shop.order(ADA)
  await net.until(() => committedBy !== undefined)
  for (const node of checkouts) if (node.name === committedBy) net.crash(node)

  assert.equal((await net.run(ordering)).cents, 2_400)
  assert.equal((await sales()).orders, 1)
})

test('a mail survives six minutes without a mail worker and a crash of the relay', async (t) => {
  const { net, jobs, shop, outbox } = await openShop(t)
  jobs.on('fault', () => {}) // the relay reports each attempt that times out
  const order = await net.run(shop.order(ADA))
  await net.advance(360_000)
  net.crash(jobs)

  const mails: Mail[] = []
  await net.run(startOutboxRelay(await net.node()))
  await net.run(startMailer(await net.node(), (mail) => mails.push(mail)))
  await net.advance(60_000)
  assert.deepEqual(mails, [{ to: ADA.email, subject: `Your order ${order.id}`, idempotencyKey: order.id }])
  assert.deepEqual(await outbox(), [])
})

test('a mail that keeps failing stays in the outbox, and does not hold up other mails', async (t) => {
  const { net, jobs, shop, outbox } = await openShop(t)
  const mailer = await net.node()
  for (const node of [jobs, mailer]) node.on('fault', () => {})
  const recipients: string[] = []
  const send = ({ to }: Mail) => (to === ADA.email ? Promise.reject(new Error('mailbox full')) : recipients.push(to))
  await net.run(startMailer(mailer, send))

  await net.run(shop.order(ADA))
  await net.advance(5_000)
  await net.run(shop.order(BOB))
  await net.advance(2_000)
  assert.deepEqual(recipients, [BOB.email])

  await net.advance(125_000)
  const [row, ...others] = await outbox()
  assert.equal(row?.data.email, ADA.email)
  assert.ok(row.attempts > 0)
  assert.deepEqual(others, [])
})

test('an event that is published again sends no second mail', async (t) => {
  const { net, web, shop } = await openShop(t)
  const mails: Mail[] = []
  await net.run(startMailer(await net.node(), (mail) => mails.push(mail)))
  const { id, email, cents } = await net.run(shop.order(ADA))
  await net.advance(10_000)
  await net.run(web.publish(Checkout.events.placed, { orderId: id, email, cents }, { handled: ['mailer'] }))
  assert.equal(mails.length, 1)
})

test('the sales report is written on schedule, and running it again changes nothing', async (t) => {
  const { net, jobs, checkouts, shop } = await openShop(t)
  for (const node of [jobs, ...checkouts]) void scheduleSalesReports(node)
  const { placedAt } = await net.run(shop.order(ADA))
  await net.advance(70_000)
  const from = placedAt - (placedAt % 60_000)
  const withSales = async () => (await net.run(shop.reports({}))).filter(({ orders }) => orders > 0)
  const expected = [{ minute: new Date(from).toISOString(), orders: 1, cents: 2_400 }]
  assert.deepEqual(await withSales(), expected)

  await net.run(writeSalesReport(jobs, from))
  assert.deepEqual(await withSales(), expected)
})

test('a cart read and a checkout overtake a batch job with low priority', async (t) => {
  const { net, web, jobs, shop } = await openShop(t)
  const job = reviewCarts(jobs, 1_000)
  await net.advance(2_000)
  const startedAt = net.now()
  await net.run(web.stub(Cart).get({ user: 'ada' }))
  await net.run(shop.order(ADA))
  const ms = net.now() - startedAt
  assert.ok(ms < 500, `the calls took ${ms} ms`)
  assert.deepEqual(await net.run(job), { reviewed: 1_000, failed: 0 })
})

test('a cart read fails behind a batch job with normal priority', async (t) => {
  const { net, web, jobs } = await openShop(t)
  const job = reviewCarts(jobs, 2_000, 'normal')
  await net.advance(2_000)
  await assert.rejects(net.run(web.stub(Cart).get({ user: 'ada' })), /deadline/i)
  assert.deepEqual(await net.run(job), { reviewed: 2_000, failed: 0 })
})

test('an order with an oversized mail address is rejected', async (t) => {
  const { net, shop } = await openShop(t)
  const email = `${'a'.repeat(255)}@example.com`
  await assert.rejects(net.run(shop.order({ ...ADA, email })), { code: 'INVALID_ARGUMENT' })
})
