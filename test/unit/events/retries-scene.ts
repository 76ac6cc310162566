/** The cluster of the redelivery tests: the publisher `shop`, and the nodes `b` and `c` for its subscribers. */
import type { EventDelivery, ShoalNode, SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

export const MAILER: SubscribeOptions = { group: 'mailer', retries: 3 }

export let net: TestNetwork
export let shop: ShoalNode
export let b: ShoalNode
export let c: ShoalNode
export let faults: string[]
export let attempts: { node: string; order: unknown; at: number; delivery: EventDelivery }[]

/** Starts the nodes on a new network, and resets the variables above. The test closes `net`. */
export async function startShop(): Promise<void> {
  net = createTestNetwork()
  shop = await net.node({ name: 'shop' })
  b = await net.node({ name: 'b' })
  c = await net.node({ name: 'c' })
  faults = []
  attempts = []
  shop.on('fault', ({ message }) => faults.push(message))
}

/** Subscribes a mailer that logs each attempt. */
export async function mailer(
  node: ShoalNode,
  send: () => unknown = () => {},
  options: SubscribeOptions = MAILER,
): Promise<void> {
  const { name } = node
  const handle = (order: unknown, _event: string, delivery: EventDelivery): unknown => {
    attempts.push({ node: name, order, at: net.now(), delivery })
    return send()
  }
  await node.subscribe('order.placed', handle, options)
}

/** Returns how many times each order was delivered to a mailer. */
export function counts(): number[] {
  const count = new Map<unknown, number>()
  for (const { order } of attempts) count.set(order, (count.get(order) ?? 0) + 1)
  return [...count.values()]
}
