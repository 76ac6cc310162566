/** `skipWallTime` of the test network. */
import { expect, onTestFinished, test } from 'vitest'
import { defineService, method } from '../../../src/index.ts'
import { keyedState, memoryStore, withAlarms } from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const DAY_MS = 86_400_000
const Billing = defineService(
  'billing',
  { version: '1.0.0', versions: 'major' },
  { subscribe: method<[id: string], void>({ key: (id) => id }) },
)

function createNetwork(time: 'virtual' | 'real' = 'virtual'): TestNetwork {
  const net = createTestNetwork({ time })
  onTestFinished(() => net.close())
  return net
}

test('skips add up, in whole ms, on running, frozen and later nodes', async () => {
  const net = createNetwork()
  const [running, frozen] = [await net.node(), await net.node()]
  const epoch = running.clock.wallTime() - Math.floor(net.now())
  net.freeze(frozen)
  net.skipWallTime(180 * DAY_MS)
  net.skipWallTime(1.5)
  for (const { clock } of [running, frozen, await net.node()])
    expect(clock.wallTime()).toBe(epoch + Math.floor(net.now()) + 180 * DAY_MS + 1)
})

test('a skip does not shorten a sleep', async () => {
  const net = createNetwork()
  const { clock } = await net.node()
  const startedAt = net.now()
  const sleep = clock.sleep(5_000)
  net.skipWallTime(DAY_MS)
  await net.run(sleep)
  expect(net.now() - startedAt).toBe(5_000)
})

test('a skip in real time moves the wall clock of only its own network', async () => {
  const net = createNetwork('real')
  const [skipped, other] = [await net.node(), await createNetwork('real').node()]
  net.skipWallTime(30 * DAY_MS)
  expect(Math.round((skipped.clock.wallTime() - other.clock.wallTime()) / DAY_MS)).toBe(30)
})

test.each([
  [-1, 'at least 0'],
  [Number.NaN, 'at least 0'],
  ['1000', 'a number of milliseconds'],
  [new Date(0), 'a number of milliseconds'],
  [Number.POSITIVE_INFINITY, 'beyond the year 2099'],
  [76 * 365 * DAY_MS, 'beyond the year 2099'],
])('a skip of %s is refused', (ms, text) => {
  const error = expect.objectContaining({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(text) })
  expect(() => createNetwork().skipWallTime(ms as number)).toThrow(error)
})

test('a skip on a closed network throws CLOSED', async () => {
  const net = createNetwork()
  await net.close()
  expect(() => net.skipWallTime(1)).toThrow(expect.objectContaining({ code: 'CLOSED' }))
})

test('daily alarms run once a day for 180 days, and the cluster stays healthy through a restart', async () => {
  const net = createNetwork()
  const store = memoryStore()
  const charges: string[] = []
  const faults: Error[] = []
  async function startServer(name: string): Promise<void> {
    const node = await net.node({ name })
    node.on('fault', (fault) => faults.push(fault))
    const tomorrow = () => ({ charge: node.clock.wallTime() + DAY_MS })
    const accounts = keyedState<{ $alarms?: { charge?: number } }>(node, Billing, {
      store,
      alarms: {
        async charge(id, _account, { update }) {
          charges.push(id)
          await update((account) => withAlarms(account, tomorrow()))
        },
      },
    })
    await node.provide(Billing, {
      subscribe: async (id) => void (await accounts.update(id, () => ({ $alarms: tomorrow() }))),
    })
    await net.settled()
  }
  for (const name of ['a', 'b', 'c']) await startServer(name)
  const client = await net.client()
  const ids = ['1', '2', '3', '4', '5', '6']
  for (const id of ids) await net.run(client.stub(Billing).subscribe(id))

  for (let day = 1; day <= 180; day++) {
    net.skipWallTime(DAY_MS)
    await net.advance(1_100)
    expect(charges.splice(0).sort(), `day ${day}`).toEqual(ids)
    for (const node of net.nodes())
      expect(node.members().map(({ state }) => state)).toEqual(['alive', 'alive', 'alive'])
    if (day !== 90) continue
    net.crash('a')
    await startServer('a')
  }
  for (const caller of [client, await net.client()]) await net.run(caller.stub(Billing).subscribe('7'))
  expect(faults).toEqual([])
})
