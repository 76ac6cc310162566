/** Events whose handlers, dead letters or subscriptions reach a limit. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { budgetOf } from '../../../src/base/memory-budget.ts'
import { defineService, event, type ShoalNode, type SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { assumeHeapLimit } from '../../support/heap-limit.ts'

/** With a heap limit of 4 MiB, the handlers of one subscriber can hold about 45 of these. */
const text = 'a'.repeat(50_000)

let net: TestNetwork
let shop: ShoalNode
let worker: ShoalNode
let losses: string[]

async function start(heapMib: number): Promise<void> {
  assumeHeapLimit(heapMib)
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  shop = await net.node({ name: 'shop' })
  worker = await net.node({ name: 'worker' })
  losses = []
  shop.on('fault', (fault) => 'code' in fault && fault.code === 'EVENT_LOST' && losses.push(fault.message))
  worker.on('fault', () => {})
}

afterEach(async () => {
  await net.close()
  vi.unstubAllEnvs()
})

const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

describe('a subscriber whose handlers fill the memory budget', () => {
  beforeEach(() => start(4))

  /** Subscribes handlers that wait for `finish`, and publishes until their node has no memory. */
  async function fill(node: ShoalNode, options: SubscribeOptions = {}) {
    const received: unknown[] = []
    let finish = (): void => {}
    const finished = new Promise<void>((resolve) => (finish = resolve))
    const handle = ({ id }: { id: unknown }): Promise<void> => {
      if (id !== 'filler') received.push(id)
      return finished
    }
    await net.run(node.subscribe('page.*', handle as never, options))
    await net.settled()
    await net.advance(30_000)
    for (let count = 0; count < 100 && node.inspect().events.refused === 0; count++) {
      void shop.publish('page.filler', { id: 'filler', text })
      await net.advance(5)
    }
    expect(node.inspect().memory.budgetUsed).toBeGreaterThanOrEqual(1)
    return { received, finish }
  }

  it.each(['worker', 'shop'])('gets waiting events in order, before later small events (on %s)', async (name) => {
    const { received, finish } = await fill(name === 'shop' ? shop : worker)
    const taken = range(6).map((id) => shop.publish(`page.${id}`, id % 2 === 0 ? { id, text } : { id }))
    await net.advance(2_000)
    expect(received).toEqual([])
    finish()
    expect(await net.run(Promise.all(taken))).toEqual([1, 1, 1, 1, 1, 1])
    expect(received).toEqual(range(6))
    expect(losses).toEqual([])
  })

  it('gets a refused event as it was published, although the caller has changed the data', async () => {
    const received: unknown[] = []
    const handle = ({ id }: { id: number }): Promise<void> => net.sleep(received.push(id) && 1_000)
    await net.run(worker.subscribe('page.*', handle as never))
    await net.settled()
    for (const id of range(60)) {
      const page = { id, text }
      const publishing = shop.publish('page.changed', page)
      page.id = -1
      await net.run(publishing)
    }
    expect(worker.inspect().events.refused).toBeGreaterThan(0)
    expect(received).toEqual(range(60))
  })

  it('loses an event after its timeout, and the receipt and the fault name the remedy', async () => {
    const { received, finish } = await fill(worker)
    const startedAt = net.now()
    const { missed } = await net.run(shop.publish('page.late', { id: 1, text }, { timeout: 2_000, receipt: true }))
    expect(net.now() - startedAt).toBeGreaterThanOrEqual(2_000)
    expect(net.now() - startedAt).toBeLessThan(2_200)
    expect(missed).toMatchObject([{ node: 'worker', why: expect.stringContaining('--max-old-space-size') }])
    finish()
    await net.advance(1_000)
    expect(received).toEqual([])
    expect(losses).toEqual([expect.stringContaining("the handlers of 'page.*' on 'worker' hold")])
  })

  it('leaves another subscriber of its node working during a flood, of which every loss is counted', async () => {
    const { received, finish } = await fill(worker)
    await net.run(worker.subscribe('scan', () => {}))
    await net.settled()
    const flood = range(400).map((id) => shop.publish('page.flood', { id, text }))
    expect(await net.run(shop.publish('scan', text), { timeout: 100 })).toBe(1)
    finish()
    await net.run(Promise.all(flood))
    expect(received.length).toBeLessThan(400)
    expect(received.length + shop.inspect().events.lost).toBe(400)
  })

  it('ends the waits of a publisher that closes, which reports their events', async () => {
    await fill(worker)
    const waiting = range(3).map((id) => shop.publish('page.last', { id, text }))
    await net.advance(250)
    await net.run(shop.close())
    expect(await Promise.all(waiting)).toEqual([0, 0, 0])
    expect(losses).toEqual([expect.stringContaining('events lost: 4')])
    expect(budgetOf(shop).used).toBe(0)
  })

  it('uses up no retry of another group whose events it refuses', async () => {
    await fill(worker)
    const retries: number[] = []
    const handle = (_data: unknown, _event: string, { retry }: { retry: number }): Promise<void> =>
      net.sleep(retries.push(retry) && 5_000)
    await net.run(worker.subscribe('mail', handle, { group: 'mailer', retries: 1 }))
    await net.settled()
    const rows = range(4_000).map(() => ({}))
    for (const _ of range(6)) await net.run(shop.publish('mail', rows))
    await net.advance(3_000)
    expect(retries.length).toBeLessThan(6)
    await net.until(() => shop.inspect().events.held === 0)
    expect(retries).toEqual([0, 0, 0, 0, 0, 0])
  })
})

it.each(['worker', 'shop'])('delivers another event during a burst that fills the queue of %s', async (name) => {
  await start(4)
  const node = name === 'shop' ? shop : worker
  let [pages, scans] = [0, 0]
  await net.run(node.subscribe('page', () => void pages++))
  await net.run(node.subscribe('scan', () => void scans++))
  await net.settled()
  await net.run(Promise.all([...range(400).map(() => shop.publish('page', text)), shop.publish('scan', text)]))
  await net.advance(5_000)
  expect(scans).toBe(1)
  expect(pages).toBeLessThan(400)
  expect(pages + shop.inspect().events.lost).toBe(400)
})

it('charges the early events of a node until its first 30 s have passed', async () => {
  await start(64)
  await net.run(shop.publish('page', text))
  expect(budgetOf(shop).used).toBeGreaterThan(0)
  await net.advance(30_000)
  expect(budgetOf(shop).used).toBe(0)
})

it('drains a backlog with a name for each event at the speed of its subscriber', async () => {
  await start(4_096)
  let handled = 0
  const handle = (): Promise<unknown> => net.sleep(200).then(() => handled++)
  await net.run(worker.subscribe('order.*', handle, { group: 'mailer', retries: 1, maxInFlight: 5 }))
  await net.settled()
  for (const id of range(200)) void shop.publish(`order.${id}`, id)
  await net.advance(9_000)
  expect(handled).toBe(200)
  expect(worker.inspect().events.refused).toBeLessThan(500)
})

describe('dead letters', () => {
  const members = { placed: event<number | string>({ groups: ['mailer'] }) }
  const { placed } = defineService('orders', { version: '1.0.0' }, members).events

  async function failAll(): Promise<void> {
    await net.run(worker.subscribe(placed, () => Promise.reject(new Error('no database')), { group: 'mailer' }))
    await net.settled()
  }

  it('reach each hook 100 at a time, pass calls that hang for 10 s, and all start at a close', async () => {
    await start(4_096)
    await failAll()
    let [hanging, stored] = [0, 0]
    shop.onDeadLetter(() => new Promise(() => hanging++))
    shop.onDeadLetter(() => net.sleep(10).then(() => stored++))
    for (const id of range(250)) void shop.publish(placed, id)
    await net.advance(5_000)
    expect([hanging, stored]).toEqual([100, 250])
    await net.advance(10_000)
    expect(hanging).toBe(200)
    await net.run(shop.close())
    expect(hanging).toBe(250)
    expect(budgetOf(shop).used).toBe(0)
  })

  it('pass a slow call of their hook through any free slot', async () => {
    await start(4_096)
    await failAll()
    let calls = 0
    shop.onDeadLetter(() => net.sleep(++calls === 1 ? 9_000 : 5))
    for (const id of range(250)) void shop.publish(placed, id)
    await net.advance(5_000)
    expect(calls).toBe(250)
  })

  it('make publish reject while they fill the memory budget', async () => {
    await start(4)
    await failAll()
    await net.advance(30_000)
    shop.onDeadLetter(() => net.sleep(5_000))
    const publishAll = async (): Promise<void> => {
      for (const _ of range(100)) await shop.publish(placed, text).then(() => net.sleep(10))
    }
    const message = expect.stringContaining("the dead letters of the group 'mailer' on 'shop' hold")
    await expect(net.run(publishAll)).rejects.toMatchObject({ code: 'OVERLOADED', executed: 'no', message })
    await net.advance(5_000)
    expect(await net.run(shop.publish(placed, text))).toBe(1)
  })
})

it.each([
  { count: 10_000, length: 100 },
  { count: 8_456, length: 120 },
])('announces $count patterns of $length characters, and refuses one more', async ({ count, length }) => {
  await start(4_096)
  const nameOf = (id: number): string => String(id).padStart(length, 'e')
  await net.run(Promise.all(range(count).map((id) => worker.subscribe(nameOf(id), () => {}))))
  const message = expect.stringMatching(/at most 10000 .* 1 MiB together; use one pattern with \*/)
  await expect(net.run(worker.subscribe(nameOf(count), () => {}))).rejects.toMatchObject({ code: 'TOO_LARGE', message })
  await net.settled()
  expect(await net.run(shop.publish(nameOf(count - 1), 1))).toBe(1)
})

describe('a burst that exceeds the memory for unanswered events', () => {
  beforeEach(() => start(16))

  it.each(['a remote subscriber', 'a local subscriber', 'a group'])('counts every event for %s', async (target) => {
    let handled = 0
    const nodes = target === 'a group' ? [worker, await net.node()] : [target.includes('local') ? shop : worker]
    const options = target === 'a group' ? { group: 'audit' } : {}
    for (const node of nodes) await net.run(node.subscribe('prices', () => void handled++, options))
    await net.settled()
    await net.advance(40_000)
    const rows = range(300).map((id) => ({ id, currency: 'EUR' }))
    const counts = await net.run(Promise.all(range(300).map(() => shop.publish('prices', rows))))
    expect([new Set(counts), handled]).toEqual([new Set([1]), 300])
  })
})
