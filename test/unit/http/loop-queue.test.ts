/** Load shedding at the gateway for CPU-bound services in its own process. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { LoopQueue } from '../../../src/http/loop-queue.ts'
import { createNode, defineService, method } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

const TIMEOUT_MS = 500

interface Arrival {
  readonly at: number
  readonly costMs: number
  readonly route?: string
}

/** Serves requests on a modelled event loop that reads `perTurn` of them in each turn. Returns their outcomes. */
async function serve(arrivals: readonly Arrival[], perTurn: number, otherWorkMs = 0) {
  let now = 0
  let immediates: (() => void)[] = []
  const setImmediate = (callback: () => void) => {
    immediates.push(callback)
    return () => {}
  }
  const queue = new LoopQueue<string>({ clock: { monotonicMs: () => now, setImmediate }, timeoutOf: () => TIMEOUT_MS })
  const outcomes: { route: string; isServed: boolean; wasQueued: boolean; latencyMs: number }[] = []
  const handle = async ({ at, costMs, route = 'page' }: Arrival): Promise<void> => {
    queue.recordRequest()
    const queued = queue.wait(route)
    const isServed = queued === undefined || (await queued.then(() => true).catch(() => false))
    if (isServed) now += costMs
    outcomes.push({ route, isServed, wasQueued: queued !== undefined, latencyMs: now - at })
  }
  const unread = arrivals.toSorted((a, b) => a.at - b.at)
  while (unread.length > 0 || immediates.length > 0) {
    if (immediates.length === 0) now = Math.max(now, unread[0]?.at ?? 0)
    now += 0.01 + otherWorkMs
    const polledAt = now
    for (let count = 0; count < perTurn && unread[0] !== undefined && unread[0].at <= polledAt; count++)
      void handle(unread.shift() as Arrival)
    const due = immediates
    immediates = []
    for (const callback of due) callback()
    await new Promise((resolve) => globalThis.setImmediate(resolve))
  }
  expect(outcomes).toHaveLength(arrivals.length)
  return { outcomes, refused: outcomes.filter(({ isServed }) => !isServed) }
}

const evenly = (count: number, gapMs: number, costMs: number, route = 'page'): Arrival[] =>
  Array.from({ length: count }, (_, index) => ({ at: index * gapMs, costMs, route }))

describe.each([
  { connections: 'new', perTurn: 1 },
  { connections: 'open', perTurn: 1_000 },
])('requests on $connections connections', ({ perTurn }) => {
  it('are served at capacity with a bounded wait under three times the capacity', async () => {
    const { outcomes, refused } = await serve(evenly(600, 20 / 3, 20), perTurn)
    expect(outcomes.length - refused.length).toBeGreaterThan(200)
    expect(Math.max(...outcomes.map(({ latencyMs }) => latencyMs))).toBeLessThan(1.25 * TIMEOUT_MS)
  })

  it('are all served if their burst just fits the timeout', async () => {
    expect((await serve(evenly(25, 0, 20), perTurn)).refused).toEqual([])
  })

  it.each([0, 5])('are all served if request %i of a burst pauses the process for ten timeouts', async (slow) => {
    const burst = evenly(20, 0, 20).map((one, index) => (index === slow ? { ...one, costMs: 10 * TIMEOUT_MS } : one))
    expect((await serve(burst, perTurn)).refused).toEqual([])
  })

  it('are not refused for a cheap route beside an overloaded route', async () => {
    const cheap = evenly(600, 5, 0.2, 'status').filter(({ at }) => at > 200)
    const { refused } = await serve([...evenly(300, 10, 20), ...cheap], perTurn)
    expect(new Set(refused.map(({ route }) => route))).toEqual(new Set(['page']))
  })

  it('are not queued if they are cheap', async () => {
    const { outcomes } = await serve(evenly(500, 0, 0.2), perTurn)
    expect(outcomes.filter(({ wasQueued }) => wasQueued)).toEqual([])
  })
})

it('serves all requests although other work blocks each turn of the event loop', async () => {
  expect((await serve(evenly(1_000, 4, 0.5), 1_000, 50)).refused).toEqual([])
})

describe('a gateway with a CPU-bound service in its process', () => {
  const render = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  const pagesOf = (loadShedding: boolean) =>
    defineService('pages', { version: '1.0.0' }, { render: method({ http: 'GET /', timeout: 60, loadShedding }) })
  const burst = (gateway: ReturnType<typeof createGateway>): Promise<Response[]> =>
    Promise.all(Array.from({ length: 20 }, () => gateway.fetch(new Request('http://localhost/'))))

  async function refusalsWithout(off?: 'node' | 'service' | 'method'): Promise<Response[]> {
    const node = await createNode({ cluster: 'test', bind: '127.0.0.1:0', loadShedding: off !== 'node' })
    onTestFinished(() => node.close())
    node.on('fault', () => {})
    const Pages = pagesOf(off !== 'method')
    await node.provide(Pages, { render }, { loadShedding: off !== 'service' })
    return (await burst(createGateway(node, [Pages]))).filter(({ status }) => status === 503)
  }

  it('refuses the requests that have waited for their whole timeout', async () => {
    const [refusal] = await refusalsWithout()
    expect(refusal?.headers.get('retry-after')).toBe('1')
    expect(await refusal?.json()).toMatchObject({ code: 'OVERLOADED', executed: 'no' })
  })

  it.each(['node', 'service', 'method'] as const)('refuses nothing if the %s has loadShedding: false', async (off) => {
    expect(await refusalsWithout(off)).toEqual([])
  })

  it('refuses nothing in virtual time', async () => {
    const net = createTestNetwork()
    onTestFinished(() => net.close())
    const node = await net.node({ name: 'web' })
    const Pages = pagesOf(true)
    await net.run(node.provide(Pages, { render }))
    const responses = await net.run(burst(createGateway(node, [Pages])))
    expect(responses.filter(({ ok }) => !ok)).toEqual([])
  })
})
