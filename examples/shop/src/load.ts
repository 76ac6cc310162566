/** A load generator. Visitors arrive over HTTP at a fixed rate, however slowly the shop responds. */
import { randomInt, randomUUID } from 'node:crypto'
import type { Logger } from 'pino'
import type { ShoalNode } from 'shoal'
import { Cart, Catalog, Checkout, Database, Frontend } from './contracts.js'
import { onDrill } from './drills.js'

const TICK_MS = 50
const SUMMARY_MS = 10_000

/** Resolves when the node closes. */
export async function generateLoad(node: ShoalNode, log: Logger) {
  let visitorsPerSecond = 10
  await onDrill(node, 'load', (value) => {
    visitorsPerSecond = value
  })
  await node.waitForServices([Frontend, Catalog, Cart, Checkout, Database], { timeout: 300_000 })
  const url = node.members().find(({ tags }) => tags.url)?.tags.url
  log.info(`sending visitors to ${url}`)
  let responses: Record<string, number> = {}

  async function request(method: string, path: string, body?: object) {
    const json = body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
    const response = await fetch(`${url}${path}`, { method, ...json }).catch(() => undefined)
    const status = response?.status ?? 'none'
    responses[status] = (responses[status] ?? 0) + 1
    const text = await response?.text()
    if (!response?.ok) throw new Error(`${method} ${path} failed with status ${status}`)
    return text ? JSON.parse(text) : undefined
  }

  async function visit() {
    const products = await request('GET', '/products')
    const { sku } = products[randomInt(products.length)]
    await request('GET', `/products/${sku}`)
    if (Math.random() > 0.3) return // most visitors only browse
    const user = randomUUID()
    await request('PUT', `/users/${user}/cart/${sku}`, { quantity: randomInt(1, 4) })
    const order = { idempotencyKey: randomUUID(), email: `${user}@example.com` }
    const place = () => request('POST', `/users/${user}/orders`, order)
    await place().catch(place) // the key makes it safe to try again
  }

  setInterval(() => {
    log.info({ visitorsPerSecond, responses }, 'HTTP responses of the last 10 s, by status')
    responses = {}
  }, SUMMARY_MS).unref()

  for (let due = 0; await node.clock.sleep(TICK_MS); due += (visitorsPerSecond * TICK_MS) / 1_000) {
    for (; due >= 1; due--) visit().catch((error) => log.debug(error.message))
  }
}
