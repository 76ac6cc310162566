/** Runs a workload with affinity keys on one instance, with real nodes in virtual time. No handler is CPU-bound. */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import type { createTestNetwork, ShoalNode, TestNetwork } from '../../../src/testing/index.ts'
import type { KeyWorkload } from './workload-key-plan.ts'
import { DISTRIBUTIONS, describeFailure, Pool } from './workload-run.ts'

export const HOT_KEY = 'hot'
const DURATION_MS = 30_000

interface Rooms {
  edit(key: string, ms: number): Promise<void>
}

export interface KeyResult {
  readonly key: string
  readonly tookMs: number
  readonly error: string | undefined
}

/** Every build gets the same calls at the same times. Without `sendsKeys`, only the handler sees the keys. */
export async function runKeyWorkload(
  createNetwork: typeof createTestNetwork,
  workload: KeyWorkload,
  sendsKeys: boolean = true,
): Promise<KeyResult[]> {
  const { seed, slots, utilization, latencyMs, distribution, timeoutMs, pattern, burstCalls } = workload
  await using net = createNetwork({ seed, latencyMs: 0.5 })
  const callers = await deploy(net, workload)
  const random = seededRandom(1_000 * seed)
  const nextKeys = keySource(workload, random)
  const intervalMs = ((pattern === 'bursts' ? burstCalls : 1) * latencyMs) / (utilization * slots)
  const call = async (key: string): Promise<KeyResult> => {
    const startedAt = net.now()
    const ms = latencyMs * DISTRIBUTIONS[distribution](random)
    const options = { timeout: timeoutMs, key: sendsKeys ? key : undefined }
    const rooms = callers[randomInt(random, callers.length)]!.stub<Rooms>('rooms', options)
    const error = await rooms.edit(key, ms).then(() => undefined, describeFailure)
    return { key, tookMs: net.now() - startedAt, error }
  }
  const calls: Promise<KeyResult>[] = []
  for (const endAt = net.now() + DURATION_MS; net.now() < endAt;) {
    calls.push(...nextKeys().map(call))
    await net.advance(intervalMs * DISTRIBUTIONS.exponential(random))
  }
  return await net.run(Promise.all(calls))
}

/** Starts the instance, and returns its callers. */
async function deploy(net: TestNetwork, { pattern, slots, callers }: KeyWorkload): Promise<Pick<ShoalNode, 'stub'>[]> {
  // Handlers that outlive their calls are expected, and would print a warning.
  const startNode = async (): Promise<ShoalNode> => (await net.node()).on('fault', () => {})
  const pools = new Map<string, Pool>()
  const edit = (key: string, ms: number): Promise<void> => {
    const name = pattern === 'hot lock' ? key : 'shared'
    const pool = pools.get(name) ?? new Pool(slots)
    pools.set(name, pool)
    return pool.use(() => net.sleep(ms))
  }
  const server = await startNode()
  await net.run(server.provide('rooms', { edit }))
  if (callers === 'local') return [server]
  if (callers === 'client') return [await net.client()]
  const nodes: ShoalNode[] = []
  while (nodes.length < callers) nodes.push(await startNode())
  await net.settled()
  return nodes
}

/** Returns a function that draws the keys of the calls that start next. */
function keySource(
  { pattern, keys, zipfExponent, idleRatio, burstCalls }: KeyWorkload,
  random: Random,
): () => string[] {
  const anyKey = (): string => `room-${randomInt(random, keys)}`
  switch (pattern) {
    case 'hot lock':
      return () => (random() < idleRatio ? [HOT_KEY, anyKey()] : [HOT_KEY])
    case 'uniform':
      return () => [anyKey()]
    case 'one key':
      return () => [HOT_KEY]
    case 'bursts':
      return () => Array(burstCalls).fill(`room-${random()}`)
    case 'Zipf': {
      let total = 0
      const sums = Array.from({ length: keys }, (_, rank) => (total += (rank + 1) ** -zipfExponent))
      return () => {
        const drawn = total * random()
        return [`room-${sums.findIndex((sum) => drawn < sum)}`]
      }
    }
  }
}
