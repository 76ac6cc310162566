/** Runs `examples/shop` on a PostgreSQL server, and compares the orders that customers saw with the stored rows. */
import { randomUUID } from 'node:crypto'
import { expect, it, onTestFinished } from 'vitest'
import { type RunningShop, shopMissing, startShop } from '../../support/docs/example-shop.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../../support/docs/postgres.ts'
import { pause, until } from '../../support/until.ts'

const CUSTOMERS = 4
/** The processes of each step are replaced together. No step has two instances of one service. */
const DEPLOY_STEPS = [
  ['database.1', 'checkout.1', 'catalog.1', 'cart.1', 'jobs.1'],
  ['database.2', 'checkout.2', 'catalog.2', 'cart.2', 'mailer.1'],
  ['web.1'],
]

/** Customers who order all the time. They send each order twice at once, and repeat a request until it is answered. */
function startCustomers(shop: RunningShop) {
  /** Has an entry `user|order ID` for each different confirmation. */
  const confirmed = new Set<string>()
  const failures: unknown[] = []
  let state: 'ordering' | 'finishing' | 'abandoned' = 'ordering'
  onTestFinished(() => {
    state = 'abandoned'
  })

  async function send(method: string, path: string, body: object): Promise<string> {
    const request = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    const attempt = () => {
      if (state === 'abandoned') throw new Error('the test has finished')
      return fetch(`${shop.url}${path}`, request)
        .then(async (response) => ({ status: response.status, text: await response.text() }))
        .then((answer) => answer.status < 500 && answer)
        .catch(() => undefined)
    }
    const { status, text } = await until(`${method} ${path}`, attempt, { within: 180_000, every: 200 })
    if (status >= 300) throw new Error(`${method} ${path} failed with status ${status}: ${text}`)
    return text
  }

  async function keepOrdering(): Promise<void> {
    while (state === 'ordering') {
      const user = `customer-${randomUUID()}`
      await send('PUT', `/users/${user}/cart/kettle`, { quantity: 1 })
      const order = () => send('POST', `/users/${user}/orders`, { idempotencyKey: 'first', email: 'ada@example.com' })
      for (const text of await Promise.all([order(), order()])) confirmed.add(`${user}|${JSON.parse(text).id}`)
      await pause(100) // This limits the load.
    }
  }

  const running = Array.from({ length: CUSTOMERS }, () => keepOrdering().catch((error) => failures.push(error)))
  return {
    async untilMoreOrders(): Promise<void> {
      const target = confirmed.size + 2 * CUSTOMERS
      await eventually(shop, 'more orders are confirmed', () => confirmed.size >= target || failures.length > 0)
      expect(failures).toEqual([])
    },
    async finish(): Promise<string[]> {
      state = 'finishing'
      await Promise.all(running)
      expect(failures).toEqual([])
      return [...confirmed]
    },
  }
}

function eventually(shop: RunningShop, what: string, poll: () => boolean | Promise<boolean>): Promise<true> {
  return until(what, poll, { within: 180_000, every: 200, show: () => shop.output().slice(-4_000) })
}

/** Kills the only database process at a moment when it has inserted an order, but not yet the outbox row. */
async function killDuringTransaction(shop: RunningShop, url: string): Promise<void> {
  const sessions = 'FROM pg_stat_activity WHERE datname = current_database()'
  // Only inserts wait. Under a table lock, the relay's statements could take every connection of the pool first.
  await queryRows(
    url,
    `CREATE FUNCTION wait_for_test() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(0, 0); RETURN NEW; END';
    CREATE TRIGGER wait_for_test BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION wait_for_test()`,
  )
  // This statement fails when it is cancelled below, which releases the lock.
  const lock = queryRows(url, 'SELECT pg_advisory_xact_lock(0, 0); SELECT pg_sleep(120)').catch(() => {})
  const blocked = `${sessions} AND wait_event_type = 'Lock' AND query LIKE 'INSERT INTO outbox%'`
  await eventually(shop, 'an insert waits', async () => (await queryRows(url, `SELECT 1 ${blocked}`)).length > 0)
  await shop.drill('killDatabase')
  await eventually(shop, 'the process dies', () => /^database\.1 +\| was terminated by SIGKILL/m.test(shop.output()))
  // The server would otherwise finish the waiting statements of the dead process, and so hide a missing transaction.
  await queryRows(url, `SELECT pg_cancel_backend(pid) ${blocked}`)
  await queryRows(url, `SELECT pg_cancel_backend(pid) ${sessions} AND query LIKE 'SELECT pg_advisory_xact_lock(0, 0)%'`)
  await lock
}

async function replace(shop: RunningShop, names: readonly string[]): Promise<void> {
  const from = shop.output().length
  for (const name of names) shop.restart(name)
  const joined = (): number =>
    shop
      .output()
      .slice(from)
      .match(/metrics are at/g)?.length ?? 0
  await eventually(shop, `${names.join(', ')} have joined again`, () => joined() >= names.length)
}

it.skipIf(shopMissing ?? POSTGRES_MISSING)(
  'the shop stores every confirmed order exactly once through a kill and a rolling deploy',
  async () => {
    const url = await freshDatabase()
    const shop = await startShop({ DATABASE_URL: url }, ['database', 'cart'])
    onTestFinished(() => shop.stop())
    const untilTwoDatabases = () => shop.cli('wait', 'database', '--instances', '2', '--timeout', '100')
    await untilTwoDatabases()
    const customers = startCustomers(shop)
    await customers.untilMoreOrders()

    await shop.cli('publish', 'drill.stop.database.2')
    await eventually(shop, 'the second database process stops', () => /^database\.2 +\| was term/m.test(shop.output()))
    await killDuringTransaction(shop, url)
    for (const names of [['database.1', 'database.2'], ...DEPLOY_STEPS]) {
      await replace(shop, names)
      await untilTwoDatabases()
      await customers.untilMoreOrders()
    }

    const confirmed = await customers.finish()
    const stored = await queryRows(url, "SELECT user_id, id FROM orders WHERE user_id LIKE 'customer-%'")
    expect(stored.toSorted()).toEqual(confirmed.toSorted())
    expect(new Set(stored.map((row) => row.split('|')[0])).size).toBe(stored.length)

    const unsent = 'SELECT id FROM orders WHERE id NOT IN (SELECT order_id FROM sent_mails)'
    expect(await queryRows(url, `${unsent} AND id NOT IN (SELECT data->>'orderId' FROM outbox)`)).toEqual([])
    const unsentToCustomers = () => queryRows(url, `${unsent} AND user_id LIKE 'customer-%'`)
    await eventually(shop, 'every mail is sent', async () => (await unsentToCustomers()).length === 0)
    expect(shop.output()).not.toMatch(/\| exited with code [^0]/)
  },
)
