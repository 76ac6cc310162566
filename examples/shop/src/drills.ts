/** The faults that the drills of the README inject. `shoal publish` triggers them. Leave this file out of a real shop. */
import type { Middleware, ProvideOptions, ShoalNode } from 'shoal'
import { z } from 'zod'
import { startCatalog } from './catalog.js'
import { Catalog } from './contracts.js'
import * as released from './released-contracts.js'

/** Calls `apply` with the number that is published as `drill.NAME`. */
export function onDrill(node: ShoalNode, name: string, apply: (value: number) => void) {
  return node.subscribe(`drill.${name}`, (data) => apply(z.number().min(0).max(10_000).parse(data)))
}

/** `drill.kill.cart.1` crashes the process `cart.1`, and `drill.stop.cart.1` shuts it down gracefully. */
export async function allowKilling(node: ShoalNode) {
  for (const [name, signal] of Object.entries({ kill: 'SIGKILL', stop: 'SIGTERM' })) {
    // The delay lets the node acknowledge the event first.
    await node.subscribe(
      `drill.${name}.${node.name}`,
      () => void setTimeout(() => process.kill(process.pid, signal), 200),
    )
  }
}

/** Returns middleware that delays product lookups by the milliseconds that are published as `drill.slow`. */
export async function slowLookups(node: ShoalNode): Promise<Middleware> {
  let delayMs = 0
  await onDrill(node, 'slow', (value) => {
    delayMs = value
  })
  return async ({ method }, next) => {
    if (method === 'get' && delayMs > 0) await node.clock.sleep(delayMs)
    return next()
  }
}

/** The bug of the canary release: it cannot look up two of the four products. */
export const canaryBug: Middleware = ({ method, args: [sku] }, next) => {
  if (method === 'get' && (sku === 'teapot' || sku === 'mug')) throw new Error(`the price of ${sku} is missing`)
  return next()
}

/** Provides the catalog. `drill.rollback` is the number of catalog processes that run the previous release instead. */
export async function startCatalogWithRollback(node: ShoalNode, options: ProvideOptions = {}) {
  const processNumber = Number(node.name.split('.')[1])
  let contract = Catalog
  let registration = startCatalog(node, contract, options)
  await registration
  await onDrill(node, 'rollback', async (count) => {
    const wanted = processNumber <= count ? released.Catalog : Catalog
    if (wanted === contract) return
    contract = wanted
    registration = registration.then((running) => running.stop()).then(() => startCatalog(node, wanted, options))
    await registration
  })
}
