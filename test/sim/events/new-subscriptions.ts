/**
 * Nodes subscribe and start a random chain of calls, streams and events, whose last step publishes to the new
 * subscription. Nodes on the way subscribe too, packets are lost, and subscribers pause.
 */

import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { isRpcError, isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

const STEPS = ['call', 'one-way call', 'stream', 'event', 'held event', 'background'] as const
const SUBSCRIPTIONS = [{}, {}, { group: 'plain' }, { group: 'retried', retries: 3 }]
type Step = readonly [how: (typeof STEPS)[number], node: number]

interface Login {
  readonly topic: string
  readonly subscriber: string
  readonly route: string
  /** Set when `publish` has resolved. A chain that fails earlier publishes nothing. */
  publisher?: string
  received: number
}

export interface LoginHistory {
  readonly logins: readonly Login[]
  readonly publishers: Record<string, { readonly lost: number; readonly faults: readonly string[] }>
}

/** Returns a sentence for each duplicate, and for each miss that its publisher has not both counted and reported. */
export function checkLogins({ logins, publishers }: LoginHistory): string[] {
  const misses: Record<string, number> = {}
  return logins.flatMap(({ topic, subscriber, publisher, route, received }) => {
    if (received > 1) return `${topic} arrived ${received} times (${route})`
    if (received === 1 || publisher === undefined) return []
    const { lost, faults } = publishers[publisher]!
    misses[publisher] = (misses[publisher] ?? 0) + 1
    const isReported = misses[publisher] <= lost && faults.some((message) => message.includes(`'${subscriber}'`))
    return isReported ? [] : `${topic} from ${publisher} silently missed ${subscriber} (${route})`
  })
}

export async function simulateLogins(seed: number): Promise<LoginHistory> {
  const random = seededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)]!
  const net = createTestNetwork({ seed, latencyMs: 2, jitterMs: 2 })
  const nodes: ShoalNode[] = []
  const faults: string[][] = []
  const logins: Login[] = []
  const ignore = (): void => {}
  const ignoreFailedCall = (error: unknown): void => {
    if (!isRpcError(error) || error.code === 'INVALID_ARGUMENT') throw error
  }

  async function subscribe(node: ShoalNode, steps: readonly Step[]): Promise<number> {
    const login: Login = {
      topic: `login.${logins.length}`,
      subscriber: node.name,
      route: steps.join(' > '),
      received: 0,
    }
    const id = logins.push(login) - 1
    await node.subscribe(login.topic, () => void login.received++, pick(SUBSCRIPTIONS))
    return id
  }

  async function follow(node: ShoalNode, ids: readonly number[], steps: readonly Step[]): Promise<void> {
    const [step, ...rest] = steps
    if (step === undefined) {
      for (const id of ids) await node.publish(logins[id]!.topic).then(() => (logins[id]!.publisher = node.name))
      return
    }
    const [how, to] = step
    const args: [number[], Step[]] = [
      ids.length === 0 || random() < 0.5 ? [...ids, await subscribe(node, steps)] : [...ids],
      rest,
    ]
    if (how === 'call') await node.callCb(`s${to}`, 'run', args)
    else if (how === 'background') await node.callCb(`s${to}`, 'start', args)
    else if (how === 'one-way call') await node.callCb(`s${to}`, 'run', args, { oneWay: true })
    else if (how === 'stream') for await (const _ of node.streamCb(`s${to}`, 'items', args));
    else await node.publish(`${how === 'event' ? 'plain' : 'held'}.${to}`, args)
  }

  for (let n = 0; n < 5; n++) {
    const node = await net.node({ name: `n${n}` })
    // A failed step is not retried, because that would publish its events again.
    const run = (ids: number[], steps: Step[]): Promise<void> => follow(node, ids, steps).catch(ignoreFailedCall)
    const started = new Set<string>()
    const handle = (args: unknown, _: string, { id }: { id: string }): unknown =>
      started.has(id) || (started.add(id) && run(...(args as Parameters<typeof run>)))
    nodes.push(node)
    faults.push([])
    node.on('fault', (fault) => isShoalError(fault, 'EVENT_LOST') && faults[n]!.push(fault.message))
    await node.provide(`s${n}`, {
      run,
      start: (ids: number[], steps: Step[]) => void net.sleep(1).then(() => run(ids, steps)),
      async *items(ids: number[], steps: Step[]) {
        yield 0
        await run(ids, steps)
      },
    })
    await node.subscribe(`plain.${n}`, handle)
    await node.subscribe(`held.${n}`, handle, { group: `g${n}`, retries: 1 })
    await Promise.all(
      Array.from({ length: pick([0, 100, 100]) }, (_, user) => node.subscribe(`user.${n}.${user}`, ignore)),
    )
  }
  await net.settled()
  net.setLoss(pick([0, 0.05, 0.2]))
  for (let round = 0; round < 20; round++) {
    const node = pick(nodes)
    const steps = Array.from({ length: 1 + randomInt(random, 6) }, (): Step => [pick(STEPS), randomInt(random, 5)])
    follow(node, [], steps).catch(ignoreFailedCall)
    await net.advance(random() * 5)
    const pauseMs = round === 10 ? 40_000 : pick([0, 0, 0, 1_500, 4_000, 4_000])
    if (pauseMs > 0) net.freeze(node)
    await net.advance(pauseMs)
    if (pauseMs > 0) net.thaw(node)
    await net.advance(pick([10, 1_000]))
  }
  await net.advance(70_000)
  const publishers = nodes.map((node, n) => [node.name, { lost: node.inspect().events.lost, faults: [...faults[n]!] }])
  await net.close()
  return { logins, publishers: Object.fromEntries(publishers) }
}
