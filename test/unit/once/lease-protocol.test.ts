/** How the lease protocol behaves on the wire, after a stall, and while its node leaves or closes. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type Member, type Middleware, RpcError } from '../../../src/index.ts'
import { runOnce } from '../../../src/once/index.ts'
import { LeaseClock } from '../../../src/once/lease-clock.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

it('sends the claim, confirmation, renewal and release of a run in their wire format', async () => {
  const received: unknown[] = []
  const record: Middleware = (call, next) => {
    received.push([call.service, call.method, ...call.args])
    return next()
  }
  const node = await net.node({ name: 'a', use: [record] })
  await net.run(runOnce(node, 'job', () => node.clock.sleep(1_500), { remember: 60_000 }))
  const owner = { id: 'job', node: 'a', boot: node.bootIdOf(node.members()[0] as Member), run: 1, again: false }
  const ask = (phase: string, keepMs: number, step: number, added = {}): unknown => [
    ...['shoal.once', 'ask'],
    { ...owner, phase, keepMs, step, at: expect.any(Number), ...added },
  ]
  expect(received).toEqual([
    ask('asks', 3_000, 1),
    ask('runs', 60_000, 2),
    ask('runs', 60_000, 3),
    ask('ended', 60_000, 4, { outcome: 'succeeded' }),
  ])
})

it('does not count the time for which an arbiter was frozen toward the expiry of its leases', async () => {
  const node = await net.node({ name: 'a' })
  node.on('fault', () => {})
  const run = (): Promise<{ ran: boolean }> => net.run(runOnce(node, 'job', () => {}, { remember: 5_000 }))
  await run()
  net.freeze(node)
  await net.advance(60_000)
  net.thaw(node)
  expect(await run()).toEqual({ ran: false })
  await net.advance(7_000)
  expect(await run()).toMatchObject({ ran: true })
})

it('repeats a sleep of the lease clock once if the node was frozen when the time ran out', async () => {
  const node = await net.node({ name: 'a' })
  const sleeping = new LeaseClock(node.clock).sleep(500)
  net.freeze(node)
  await net.advance(1_000)
  net.thaw(node)
  const thawedAt = net.now()
  await net.run(sleeping)
  expect(net.now() - thawedAt).toBeCloseTo(500, -1)
})

it('drains the other services at once when a node leaves during a run, and gives the run all of drain', async () => {
  const node = await net.node({ name: 'a' })
  await node.provide('shop', { get: () => 1 })
  let isRunning = false
  const running = runOnce(node, 'job', async () => {
    isRunning = true
    await net.sleep(4_000)
    isRunning = false
  })
  await net.until(() => isRunning)
  const leaving = node.leave({ drain: 5_000 })
  await net.advance(10)
  expect(node.getNodes('shop')).toEqual([])
  await net.run(leaving)
  expect(isRunning).toBe(false)
  await running
})

it('starts no run during the hand-over step of another library, and runs again after the node rejoins', async () => {
  const node = await net.node({ name: 'a' })
  await net.run(runOnce(node, 'first', () => {}))
  let result: unknown
  node.onLeave(async () => {
    result = await runOnce(node, 'job', () => 1)
  })
  await net.run(node.leave())
  expect(result).toMatchObject({ ran: false, reason: 'not-allowed' })
  await net.run(node.join([]))
  expect(await net.run(runOnce(node, 'job', () => 1))).toEqual({ ran: true, value: 1 })
})

it('aborts the signal of a run when the node is closed without leaving', async () => {
  const node = await net.node({ name: 'a' })
  let signal: AbortSignal | undefined
  const running = runOnce(node, 'job', (context) => {
    signal = context.signal
    return new Promise((resolve) => context.signal.addEventListener('abort', resolve))
  })
  await net.until(() => signal !== undefined)
  await net.run(node.close())
  expect(signal?.aborted).toBe(true)
  await net.run(running)
})

it('does not get a finished job from stand-ins when its connections to the arbiters turn out to be closed', async () => {
  const nodes = []
  for (const name of ['a', 'b', 'c', 'd', 'e']) {
    nodes.push(await net.node({ name }))
    await net.advance(1_100) // Boot IDs then sort in this order, so a, b and c are the arbiters.
  }
  await net.run(Promise.all(nodes.map((node) => runOnce(node, `first-${node.name}`, () => {}))))
  expect(await net.run(runOnce(nodes[0]!, 'job', () => {}))).toMatchObject({ ran: true })
  // After a long freeze, the first call to each arbiter fails in this way.
  const resumed = nodes[4]!
  const closed = new Set(['a', 'b', 'c'])
  const callCb = resumed.callCb.bind(resumed) as (...args: unknown[]) => Promise<unknown>
  Object.assign(resumed, {
    callCb: (service: string, method: string, args: unknown[], options: { nodes: [string] }) =>
      closed.delete(options.nodes[0])
        ? Promise.reject(new RpcError('CONNECTION_LOST', 'the peer closed the connection', { executed: 'maybe' }))
        : callCb(service, method, args, options),
  })
  expect(await net.run(runOnce(resumed, 'job', () => {}))).toEqual({ ran: false })
})
