/** The protections of a caller affect only the service, the instance and the method that have a problem. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { currentCall, RpcError, type ShoalNode, type StubOptions } from '../../../../src/index.ts'
import { RetryBudget } from '../../../../src/rpc/calls/retry-budget.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Api = Record<'get' | 'pay', () => Promise<string>>

let net: TestNetwork
let web: ShoalNode
/** Whether the method hangs on the instance. */
let hangs: (instance: string, method: string) => boolean
let served: Record<string, number>

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 0.5 })
  web = await net.node({ name: 'web' })
  hangs = () => false
  served = {}
})
afterEach(() => net.close())

const untilCancelled = (): Promise<unknown> =>
  new Promise((resolve) => currentCall()?.signal.addEventListener('abort', resolve))

async function start(names: string, options: object = {}): Promise<void> {
  for (const name of names) {
    const handle = (method: string) => async () => {
      if (method === 'get') served[name] = (served[name] ?? 0) + 1
      await (hangs(name, method) ? untilCancelled() : net.sleep(10))
      return name
    }
    const node = await net.node({ name })
    await node.provide('orders', { get: handle('get'), pay: handle('pay') }, { ...options, meta: { name } })
  }
  await net.settled()
}

const orders = (options: StubOptions = {}): Api => web.stub<Api>('orders', options)
const ejections = (): number => web.inspect().rpc.circuits.ejections

function cancelledAfter(ms: number): StubOptions {
  const controller = new AbortController()
  void net.sleep(ms).then(() => controller.abort())
  return { signal: controller.signal }
}

/** Starts a call every `gapMs`, and ignores its outcome. */
async function repeat(count: number, gapMs: number, call: () => Promise<unknown>): Promise<void> {
  for (let i = 0; i < count; i++) {
    call().catch(() => {})
    await net.advance(gapMs)
  }
}

it.each([
  ['times out', () => ({ timeout: 500 })],
  ['is cancelled', () => cancelledAfter(500)],
])('a method that %s on every instance opens no circuit', async (_ending, options) => {
  await start('abc')
  await repeat(30, 20, () => orders().pay())
  hangs = (_instance, method) => method === 'pay'
  await repeat(200, 50, () => orders(options()).pay())
  expect(ejections()).toBe(0)
})

it('a method that times out on all the instances that its keys reach opens no circuit', async () => {
  await start('abcdef')
  let calls = 0
  const pay = () => orders({ key: `tenant-${calls++ % 4}`, timeout: 500 }).pay()
  await repeat(20, 20, pay)
  hangs = (_instance, method) => method === 'pay'
  await repeat(200, 50, pay)
  expect(ejections()).toBe(0)
})

it('the circuit of a hanging instance opens although the method throws errors on every instance', async () => {
  let calls = 0
  let throwsErrors = true
  const flaky = (_call: unknown, next: () => unknown): unknown =>
    throwsErrors && ++calls % 4 === 0 ? Promise.reject('flaky') : next()
  await start('abc', { use: [flaky] })
  await repeat(60, 20, () => orders({ policy: 'round-robin' }).get())
  hangs = (instance) => instance === 'a'
  throwsErrors = false
  await repeat(60, 50, () => orders({ policy: 'round-robin', timeout: 300 }).get())
  expect(web.inspect().rpc.circuits.ejected).toBe(1)
})

it.each([undefined, 'round-robin', 'random', 'least-pending'] as const)(
  'overdue calls that are cancelled open the circuit of their instance under the policy %s',
  async (policy) => {
    await start('abc')
    await repeat(30, 20, () => orders({ policy }).get())
    hangs = (instance) => instance === 'a'
    await repeat(100, 250, () => orders({ policy, ...cancelledAfter(200) }).get())
    expect(ejections()).toBe(1)
  },
)

it('calls that are cancelled before they are overdue open no circuit', async () => {
  await start('abc')
  await repeat(30, 20, () => orders().get())
  hangs = (instance) => instance === 'a'
  await repeat(100, 50, () => orders({ policy: 'round-robin', ...cancelledAfter(100) }).get())
  expect(ejections()).toBe(0)
})

it('a hedged attempt that loses counts once', async () => {
  await start('ab')
  await repeat(20, 20, () => orders().get())
  hangs = (instance) => instance === 'a'
  const hedged = () => orders({ nodes: ['a', 'b'], idempotent: true, hedge: 300, ...cancelledAfter(900) }).get()
  await repeat(4, 1_000, hedged)
  expect(ejections()).toBe(0)
  await repeat(1, 1_000, hedged)
  expect(ejections()).toBe(1)
})

it('streams that are cancelled after an item open no circuit', async () => {
  async function* ticks(): AsyncGenerator<number> {
    yield 1
    await untilCancelled()
  }
  for (const name of 'ab') await (await net.node({ name })).provide('feed', { ticks })
  await net.settled()
  await repeat(20, 100, async () => {
    for await (const _tick of web.streamCb('feed', 'ticks', [], { nodes: ['a'], ...cancelledAfter(2_000) }));
  })
  await net.advance(2_000)
  expect(ejections()).toBe(0)
})

it('round robin spreads the turns of instances with an open circuit over the others', async () => {
  await start('abcdef')
  hangs = (instance) => 'ab'.includes(instance)
  const get = () => orders({ policy: 'round-robin', timeout: 200 }).get()
  await repeat(60, 20, get)
  served = {}
  await repeat(600, 5, get)
  const counts = [...'cdef'].map((name) => served[name] ?? 0)
  expect(Math.max(...counts) / Math.min(...counts)).toBeLessThan(1.2)
})

it.each([
  ['ab', 'cd'],
  ['ab', 'ac'],
  ['abcd', 'ab'],
])('round robin is even if calls alternate between %s and %s', async (...subsets) => {
  await start('abcd')
  const answers = subsets.map(() => '')
  for (let i = 0; i < 12; i++)
    for (const [at, subset] of subsets.entries())
      answers[at] += await net.run(orders({ policy: 'round-robin', where: ({ node }) => subset.includes(node) }).get())
  for (const [at, subset] of subsets.entries())
    for (const name of subset) expect(answers[at]?.split(name).length).toBe(1 + 12 / subset.length)
})

it('round robin favours no instance if the result of a filter keeps changing', async () => {
  await start('abcdefgh')
  for (let mask = 3; mask < 256; mask += 4) {
    const where: StubOptions['where'] = ({ node }) => (mask & (1 << 'abcdefgh'.indexOf(node))) !== 0
    await net.run(orders({ policy: 'round-robin', where }).get())
  }
  expect(served['a']).toBeLessThan(32)
})

it('a full limit of one method does not reroute the other methods', async () => {
  await start('ab', { methods: { pay: { maxInFlight: 1 } } })
  hangs = (instance, method) => instance === 'a' && method === 'pay'
  await repeat(100, 20, () => {
    orders({ policy: 'round-robin' })
      .pay()
      .catch(() => {})
    return orders({ policy: 'round-robin' }).get()
  })
  expect(served).toEqual({ a: 50, b: 50 })
})

it('a service that refuses its calls does not spend the retry budget of another service', async () => {
  const refuse = (): never => {
    throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
  }
  let attempts = 0
  const provider = await net.node()
  await provider.provide('payments', { pay: refuse })
  await provider.provide('orders', { get: () => (++attempts > 3 ? 'answered' : refuse()) })
  await net.settled()
  await repeat(300, 1, () => web.stub<Api>('payments').pay())
  expect(web.inspect().rpc.retriesDenied).toBeGreaterThan(0)
  expect(await net.run(orders({ retryDelay: 1 }).get())).toBe('answered')
})

it('the retry budget forgets the service that retried longest ago when its table is full', () => {
  const budget = new RetryBudget()
  for (let i = 0; i < 100; i++) budget.tryTake('first', 0)
  expect(budget.tryTake('first', 0)).toBe(false)
  for (let i = 1; i < 4_096; i++) budget.tryTake(`service-${i}`, 0)
  budget.tryTake('one more', 0)
  expect(budget.tryTake('first', 0)).toBe(true)
})

it('a method that waits for an overloaded service sheds none of its cache hits', async () => {
  let queryMs = 20
  let freeAt = 0
  const prices = await net.node()
  const query = (): Promise<void> => {
    freeAt = Math.max(freeAt, net.now()) + queryMs / 5
    return net.sleep(freeAt - net.now() + queryMs)
  }
  await prices.provide('prices', { query })
  const catalog = await net.node()
  const get = (isCached: boolean): unknown => (isCached ? net.sleep(5) : catalog.remote('prices', 'query', []))
  await catalog.provide('catalog', { get })
  await net.settled()
  const hits = { made: 0, failed: 0 }
  let calls = 0
  const call = (): Promise<unknown> => {
    const isCached = ++calls % 3 === 0
    if (isCached) hits.made++
    return web.remote('catalog', 'get', [isCached], { timeout: 3_000 }).catch(() => isCached && hits.failed++)
  }
  await repeat(200, 25, call)
  queryMs = 400
  await repeat(1_600, 25, call)
  await net.advance(3_000)
  expect(hits).toEqual({ made: 600, failed: 0 })
})

it.each(['round-robin', 'random'] as const)(
  'the circuit of a hung instance opens under %s although some calls time out on the healthy instance',
  async (policy) => {
    await start('ab')
    const get = () => orders({ policy, timeout: 500 }).get()
    let callsOfB = 0
    hangs = (instance) => instance === 'b' && ++callsOfB % 6 === 0
    await repeat(100, 50, get)
    hangs = (instance) => instance === 'a' || ++callsOfB % 6 === 0
    served = {}
    await repeat(600, 50, get)
    expect(served['a']).toBeLessThan(40)
  },
)

it('calls to a healthy service do not pay for retries that would keep another service overloaded', async () => {
  await web.provide('cache', { get: () => {} })
  let databaseFreeAt = 0
  // A query takes 6 ms, and the database runs it even if the handler has given up.
  const get = async () => {
    databaseFreeAt = Math.max(databaseFreeAt, net.now()) + 6
    const waitMs = databaseFreeAt - net.now()
    await net.sleep(Math.min(waitMs, 200))
    if (waitMs > 200) throw new RpcError('UNAVAILABLE', 'the query timed out', { executed: 'no' })
  }
  await (await net.node({ name: 'a' })).provide('orders', { get })
  await net.settled()
  const cache = web.stub<Api>('cache')
  databaseFreeAt = net.now() + 500
  await repeat(800, 10, () => Promise.all([orders().get(), ...Array.from({ length: 10 }, () => cache.get())]))
  expect(databaseFreeAt - net.now()).toBeLessThan(200)
})
