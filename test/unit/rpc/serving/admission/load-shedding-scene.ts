/** The cluster of the load shedding tests: the provider `shop` and its `callers`, the first of which is `web`. */
import type { NodeOptions, ShoalNode } from '../../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../../src/testing/index.ts'
import { type OpenLoad, pool, sendLoad } from '../../../../support/rpc/overload-scene.ts'

export let net: TestNetwork
export let shop: ShoalNode
export let callers: ShoalNode[]
export let web: ShoalNode

/** Starts the nodes on a new network, and resets the variables above. The test closes `net`. */
export async function start(callerCount = 2, options: Pick<NodeOptions, 'loadShedding'> = {}): Promise<void> {
  net = createTestNetwork({ latencyMs: 1 })
  shop = await net.node({ name: 'shop', ...options })
  shop.on('fault', () => {})
  callers = []
  for (let index = 0; index < callerCount; index++) callers.push(await net.node({ name: `web-${index}` }))
  web = callers[0] as ShoalNode
}

export async function provide(methods: object): Promise<void> {
  await net.run(shop.provide('shop', methods))
  await net.settled()
}

export const run = <Result>(work: Promise<Result>): Promise<Result> => net.run(work, { timeout: 600_000 })
export const send = (load: OpenLoad, from: ShoalNode[] = callers): ReturnType<typeof sendLoad> =>
  run(sendLoad(net, from, { timeout: 1_500, ...load }))
export const shedCount = (): number | undefined => shop.inspect().rpc.handlers.shedByService['shop']
/** Two connections that are held for 50 ms: 40 calls a second. */
export const smallPool = (obeysSignal = false): ReturnType<typeof pool> => pool(net, 2, () => 50, obeysSignal)
