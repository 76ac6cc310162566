/** Starts one process of the shop, in the role that its argument names. `shoal up` provides the cluster's settings. */
import assert from 'node:assert'
import { createServer } from 'node:http'
import { closeOnSignal, createNode, detached } from 'shoal'
import { createGateway } from 'shoal/http'
import { startCart } from './cart.js'
import { reviewCarts } from './cart-review.js'
import { startCatalog } from './catalog.js'
import { startCheckout } from './checkout.js'
import { catalogContract, Database, Frontend } from './contracts.js'
import { startDatabase } from './database.js'
import { allowKilling, canaryBug, onDrill, slowLookups, startCatalogWithRollback } from './drills.js'
import { startFrontend } from './frontend.js'
import { generateLoad } from './load.js'
import { startMailer } from './mailer.js'
import { startOutboxRelay } from './outbox.js'
import { scheduleSalesReports } from './sales-report.js'
import { openEmbedded, openPool } from './sql.js'
import { startTelemetry } from './telemetry.js'

const roles: Record<string, () => Promise<unknown>> = {
  async web() {
    await startFrontend(node)
    const gateway = createGateway(node, [Frontend], { openapi: { title: 'Shop', version: Frontend.version } })
    server?.on('request', gateway.listener).listen(port, '127.0.0.1', () => log.info(`the shop is at ${url}/products`))
  },
  catalog: async () => startCatalogWithRollback(node, { use: [await slowLookups(node)] }),
  async canary() {
    // With weight 0, the new version runs but gets no calls.
    const canary = await startCatalog(node, catalogContract('1.2.0'), {
      weight: 0,
      use: [await slowLookups(node), canaryBug],
    })
    await onDrill(node, 'canary', (weight) => canary.setWeight(weight))
  },
  cart: () => startCart(node),
  checkout: () => startCheckout(node),
  async jobs() {
    await onDrill(node, 'batch', (count) => {
      // The job outlasts the event that starts it.
      void detached(() => reviewCarts(node, count)).then((result) => log.info(result, 'the batch job has finished'))
    })
    await node.waitForServices([Database], { timeout: 300_000 })
    await Promise.all([startOutboxRelay(node), scheduleSalesReports(node)])
  },
  mailer: () => startMailer(node, (mail) => log.debug(mail, 'mail sent')),
  async database() {
    assert(sql)
    await startDatabase(node, sql)
    const [stored] = await sql.query<object>('SELECT count(*)::integer AS orders FROM orders')
    log.info(stored, 'the database is open')
  },
  load: () => generateLoad(node, log),
}

function openSql() {
  const { DATABASE_URL } = process.env
  if (DATABASE_URL) return openPool(DATABASE_URL, (error) => log.warn(`lost a database connection: ${error.message}`))
  log.info('opening PGlite in the folder data')
  return openEmbedded('data')
}

const role = process.argv[2] ?? ''
const start = roles[role]
if (start === undefined) throw new Error(`the role must be one of ${Object.keys(roles).join(', ')}, got '${role}'`)

const port = Number(process.env.PORT ?? 3000)
const url = `http://127.0.0.1:${port}`
const server = role === 'web' ? createServer() : undefined
const { log, tracer, flush } = startTelemetry(role)
// PGlite blocks the event loop for seconds while it starts, so it is opened before the node joins the cluster.
const sql = role === 'database' ? await openSql() : undefined
const node = await createNode({
  health: { bind: '127.0.0.1:9464-9563', metrics: true }, // each process takes the first free port
  tracer,
  logger: log.child({}, { level: 'warn' }),
  tags: server ? { url } : {}, // the load generator finds the shop by this tag
})
closeOnSignal(node, { server, afterClose: () => Promise.all([sql?.close(), flush()]) })
await allowKilling(node)
log.info(`/live, /ready and /metrics are at http://${node.healthAddress}`)
await start()
