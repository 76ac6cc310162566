/** Which code sees the async context of `publish` when an event is delivered later, and which events keep it. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { setImmediate as nextTurn } from 'node:timers/promises'
import v8, { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { currentCall, type OutgoingMiddleware, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void

const RETRYING = { group: 'workers', retries: 2 }
const requests = new AsyncLocalStorage<{ readonly tenant: string }>()
const addTenant: OutgoingMiddleware = (call, next) => {
  call.setHeader('tenant', requests.getStore()?.tenant ?? 'none')
  return next()
}

let net: TestNetwork
let seen: unknown[]

beforeEach(() => {
  net = createTestNetwork({ seed: 1 })
  seen = []
})
afterEach(async () => {
  vi.restoreAllMocks()
  await net.close()
  requests.disable()
})

async function start(options: Parameters<TestNetwork['node']>[0] = {}): Promise<ShoalNode> {
  const node = await net.node(options)
  node.on('fault', () => {})
  return node
}

/** Returns a weak reference to the store of the request. */
async function publishAs(publisher: ShoalNode, tenant: string): Promise<WeakRef<object>> {
  const request = { tenant }
  await net.run(requests.run(request, () => publisher.publish('job', tenant, { headers: { own: 'yes' } })))
  return new WeakRef(request)
}

/** Starts a subscriber that answers nothing until `resume` is called, so that further events for it are queued. */
async function startStalled(publisher: ShoalNode): Promise<{ node: ShoalNode; resume: () => void }> {
  let resume = (): void => {}
  const resumed = new Promise<true>((resolve) => {
    resume = () => resolve(true)
  })
  const node = await start({ authorize: () => resumed })
  await node.subscribe('filler', () => {})
  await net.settled()
  for (let n = 0; n < 3; n++) await net.run(publisher.publish('filler', new Uint8Array(2 ** 20)))
  return { node, resume }
}

it('client middleware sees the context of each held event in every attempt', async () => {
  const [publisher, subscriber] = [await start({ useOutgoing: [addTenant] }), await start()]
  const handle = (data: unknown, _name: string, { retry }: { retry: number }): void => {
    seen.push(`${data} ${currentCall()?.headers['tenant']} ${retry}`)
    if (retry === 0) throw new Error('the first attempt fails')
  }
  await subscriber.subscribe('job', handle, RETRYING)
  await net.settled()
  for (const tenant of ['a', 'b']) await publishAs(publisher, tenant)
  await net.until(() => seen.length === 4)
  expect(seen.sort()).toEqual(['a a 0', 'a a 1', 'b b 0', 'b b 1'])
})

it('a local handler sees the context of a held event in no attempt', async () => {
  const publisher = await start()
  const handle = (): void => {
    if (seen.push(requests.getStore()?.tenant) === 1) throw new Error('the first attempt fails')
  }
  await publisher.subscribe('job', handle, RETRYING)
  await publishAs(publisher, 'a')
  await net.until(() => seen.length === 2)
  expect(seen).toEqual([undefined, undefined])
})

it('client middleware sees the context of each queued event', async () => {
  const publisher = await start({ useOutgoing: [addTenant] })
  const { node, resume } = await startStalled(publisher)
  await node.subscribe('job', () => void seen.push(currentCall()?.headers['tenant']))
  await net.settled()
  for (const tenant of ['a', 'b']) await publishAs(publisher, tenant)
  resume()
  await net.until(() => seen.length === 2)
  expect(seen).toEqual(['a', 'b'])
})

it('a local handler does not see the context of a queued event that fails over to it', async () => {
  const publisher = await start()
  const { node } = await startStalled(publisher)
  await node.subscribe('job', () => {}, { group: 'workers' })
  await publisher.subscribe('job', () => void seen.push(requests.getStore()?.tenant), { group: 'workers' })
  await net.settled()
  for (let n = 0; n < 10; n++)
    await net.run(requests.run({ tenant: 'a' }, () => publisher.publish('job', n, { localFirst: false })))
  expect(seen.length).toBeLessThan(10)
  net.crash(node)
  await net.until(() => seen.length === 10)
  expect(seen).toEqual(Array(10).fill(undefined))
})

it.each([
  { kind: 'held', options: RETRYING },
  { kind: 'queued', options: {} },
])('a $kind event that reaches no middleware keeps no context', async ({ options }) => {
  const publisher = await start()
  const { node, resume } = await startStalled(publisher)
  await node.subscribe('job', (data) => void seen.push(data), options)
  await publisher.subscribe('another', () => {}, RETRYING)
  await net.settled()
  const request = await publishAs(publisher, 'a')
  await nextTurn()
  gc()
  expect(request.deref()).toBeUndefined()
  resume()
  await net.until(() => seen.length === 1)
})

it('an adopted event keeps the headers of publish, but not its context', async () => {
  const publisher = await start({ useOutgoing: [addTenant] })
  const subscriber = await start({ useOutgoing: [addTenant] })
  const handle = (): void => {
    if (subscriber.inspect().events.adopted === 0) throw new Error('the publisher still holds the event')
    seen.push(currentCall()?.headers)
  }
  await subscriber.subscribe('job', handle, { group: 'workers', retries: 20 })
  await net.settled()
  await publishAs(publisher, 'a')
  await net.run(publisher.shutdown())
  await net.until(() => seen.length === 1)
  expect(seen).toMatchObject([{ own: 'yes', tenant: 'none' }])
})

function simulateHeap(publisher: ShoalNode, used: number, pages = used): void {
  const { heapLimitBytes } = publisher.inspect().memory
  const space = { space_name: 'old_space', space_size: pages * heapLimitBytes, space_used_size: used * heapLimitBytes }
  vi.spyOn(v8, 'getHeapSpaceStatistics').mockReturnValue([space as v8.HeapSpaceInfo])
}

/** Publishes 50 events while this fraction of the heap seems to be in use. */
async function publishWithHeap(publisher: ShoalNode, tenant: string, used: number, pages = used): Promise<void> {
  simulateHeap(publisher, used, pages)
  for (let n = 0; n < 50; n++) await publishAs(publisher, tenant)
}

/** Starts a publisher with middleware, and a stalled subscriber that records the headers of its events. */
async function startBacklog(options: object): Promise<{ publisher: ShoalNode; resume: () => void; faults: string[] }> {
  const publisher = await start({ useOutgoing: [addTenant] })
  const faults: string[] = []
  publisher.on('fault', (fault) => 'code' in fault && fault.code === 'GROUP_BEHIND' && faults.push(fault.message))
  const { node, resume } = await startStalled(publisher)
  await node.subscribe('job', () => void seen.push(currentCall()?.headers), options)
  await net.settled()
  return { publisher, resume, faults }
}

it.each([
  { kind: 'held', options: RETRYING },
  { kind: 'queued', options: {} },
])('$kind events keep only their own headers while a backlog fills the heap, with one fault', async ({ options }) => {
  const { publisher, resume, faults } = await startBacklog(options)
  await publishWithHeap(publisher, 'early', 0.1)
  await publishWithHeap(publisher, 'late', 0.8)
  const request = await publishAs(publisher, 'late')
  await publishWithHeap(publisher, 'recovered', 0.5)
  await nextTurn()
  gc()
  expect(request.deref()).toBeUndefined()
  resume()
  await net.until(() => seen.length === 151)
  const expected = ['early', 'none', 'recovered'].map((tenant) => ({ own: 'yes', tenant }))
  expect([seen[49], seen[100], seen[150]]).toMatchObject(expected)
  expect(faults).toEqual([expect.stringContaining('pass essential headers to publish')])
})

it('held events keep their context beside a cache that has grown since the previous backlog', async () => {
  const { publisher, resume, faults } = await startBacklog(RETRYING)
  await publishWithHeap(publisher, 'a', 0.1)
  resume()
  await net.advance(5_000)
  await publishWithHeap(publisher, 'a', 0.85)
  expect(publisher.inspect().events.held).toBe(50)
  await net.until(() => seen.length === 100)
  expect(seen).toMatchObject(Array(100).fill({ tenant: 'a' }))
  expect(faults).toEqual([])
})

it('an event for a healthy group keeps its context while the backlog of another group fills the heap', async () => {
  const { publisher, resume } = await startBacklog(RETRYING)
  await publisher.subscribe('mail', () => void seen.push(currentCall()?.headers['tenant']), {
    group: 'mailer',
    retries: 2,
  })
  for (const used of [0.1, 0.8]) await publishWithHeap(publisher, 'a', used)
  await net.run(requests.run({ tenant: 'b' }, () => publisher.publish('mail', null)))
  await net.until(() => seen.length === 1)
  expect(seen).toEqual(['b'])
  resume()
})

it('events in flight to a frozen node count as its backlog', async () => {
  const [publisher, subscriber] = [await start({ useOutgoing: [addTenant] }), await start()]
  await subscriber.subscribe('job', () => void seen.push(currentCall()?.headers['tenant']))
  await net.settled()
  net.freeze(subscriber)
  for (const used of [0.1, 0.8]) await publishWithHeap(publisher, 'a', used)
  net.thaw(subscriber)
  await net.until(() => seen.length === 100)
  expect(new Set(seen)).toEqual(new Set(['a', 'none']))
})

it.each([
  ['keep their context if a busy cache only fragments the heap', 0.7, 'a'],
  ['lose their context if large objects fill the pages of the heap', 0.8, 'none'],
])('held events %s', async (_outcome, used, tenant) => {
  const { publisher, resume } = await startBacklog(RETRYING)
  await publishWithHeap(publisher, 'a', 0.5)
  await publishWithHeap(publisher, 'a', used, 0.95)
  resume()
  await net.until(() => seen.length === 100)
  expect(seen[99]).toMatchObject({ tenant })
})

it.each([
  ['a short, steady backlog keeps its contexts while a cache grows', 60, 0.8, 'b'],
  ['a short, steady backlog loses its contexts before the heap is exhausted', 60, 0.95, 'none'],
  ['a long, steady backlog loses its contexts while the heap grows', 160, 0.8, 'none'],
])('%s', async (_name, length, used, tenant) => {
  const [publisher, subscriber] = [await start({ useOutgoing: [addTenant] }), await start()]
  const running: (() => void)[] = []
  const handle = (): Promise<void> => {
    seen.push(currentCall()?.headers['tenant'])
    return new Promise((resolve) => running.push(resolve))
  }
  await subscriber.subscribe('job', handle, RETRYING)
  await net.settled()
  const finishOne = async (): Promise<void> => {
    running.shift()?.()
    await net.advance(10)
  }
  simulateHeap(publisher, 0.1)
  for (let n = 0; n < length; n++) await publishAs(publisher, 'a')
  await net.advance(100)
  simulateHeap(publisher, used)
  for (let n = 0; n < 20; n++) {
    await finishOne()
    await publishAs(publisher, 'b')
  }
  while (running.length > 0) await finishOne()
  expect(seen[length + 19]).toBe(tenant)
})
