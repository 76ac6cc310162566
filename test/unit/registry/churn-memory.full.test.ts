/** Tests that memory depends on what is alive, and not on what has existed. */
import { expect, it, onTestFinished } from 'vitest'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { defineService, stream } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { listOf, liveMegabytes } from '../../support/observability/retained-heap.ts'
import { longerForRelease, TEST_SEED } from '../../support/suite-size.ts'

const ROUNDS = longerForRelease(15, 150)
const Feed = defineService('feed', { version: '1.0.0' }, { follow: stream<[], number>() })

type Stop = () => Promise<unknown>

it(`all nodes together grow by less than 10 MB during ten times as much churn (seed ${TEST_SEED})`, async () => {
  const net = createTestNetwork({ seed: TEST_SEED })
  onTestFinished(() => net.close())
  const random = seededRandom(TEST_SEED)
  const [server, client] = [await net.node(), await net.node()]
  let id = 0
  let received = 0
  async function* follow(): AsyncGenerator<number> {
    for (;;) {
      yield id
      await net.sleep(1_000)
    }
  }
  const feed = await net.run(server.provide(Feed, { follow }))
  await net.settled()

  /** Keeps `count` things alive. The returned function replaces a random one. */
  async function keepAlive(count: number, start: () => Promise<Stop>): Promise<() => Promise<void>> {
    const alive = await net.run(Promise.all(listOf(count, start)))
    return async () => {
      for (const stop of alive.splice(randomInt(random, count), 1)) await net.run(stop())
      alive.push(await net.run(start()))
    }
  }
  const replaceSubscription = await keepAlive(200, async () => {
    const subscription = await server.subscribe(`user.${++id}.*`, () => received++)
    return () => subscription.stop()
  })
  const replaceService = await keepAlive(5, async () => {
    const name = `room${++id}`
    const registration = await server.provide(name, { get: () => name })
    await client.waitForServices([name])
    await client.callCb(name, 'get', [])
    return () => registration.stop()
  })
  const replaceStream = await keepAlive(5, async () => {
    const items = client.stub(Feed).follow()[Symbol.asyncIterator]()
    await items.next()
    return async () => items.return?.()
  })
  let visitor = await net.node()

  async function churn(rounds: number): Promise<number> {
    for (let round = 0; round < rounds; round++) {
      await replaceSubscription()
      const event = `user.${id}.mail`
      feed.setMeta({ shards: listOf(200, (shard) => ({ shard, owner: `tenant-${id + shard}` })) })
      await replaceService()
      await replaceStream()
      await net.advance(1_000)
      await net.run(client.publish(event, {}))
      await net.advance(50)
      if (round % 15 !== 0) continue
      for (const node of [server, client]) node.metrics()
      if (random() < 0.5) await net.run(visitor.leave())
      net.crash(visitor) // The test network would keep a node that was only closed.
      visitor = await net.node()
      await net.run(visitor.subscribe(`visitor.${id}`, () => {}))
    }
    await net.advance(5_000)
    return liveMegabytes()
  }
  const before = await churn(ROUNDS)
  const after = await churn(10 * ROUNDS)
  expect(received).toBe(11 * ROUNDS)
  expect(after - before).toBeLessThan(10)
}, 600_000)
