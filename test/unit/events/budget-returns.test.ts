/** Whatever happens to events and Socket.IO messages, the memory budget of every node returns to zero. */
import { afterEach, expect, it, vi } from 'vitest'
import { budgetOf } from '../../../src/base/memory-budget.ts'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { assumeHeapLimit } from '../../support/heap-limit.ts'

afterEach(() => void vi.unstubAllEnvs())

it.each([1, 2, 3, 4])('returns the budget of every node to zero (seed %i)', async (seed) => {
  assumeHeapLimit(4)
  const random = seededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T
  const net = createTestNetwork({ seed, latencyMs: 1 })
  const servers = new SocketIoServers()
  const nodes = [await net.node(), await net.node(), await net.node()]
  const cacheCharges = nodes.map((node) => vi.spyOn(budgetOf(node), 'chargeCache'))
  const seen = new Set<string>()
  const work = async (): Promise<void> => {
    await net.sleep(pick([0, 300, 3_000]))
    if (pick([true, false])) throw new Error('failed')
  }
  const ios = nodes.map((node) => servers.serve(node, { name: 'chat' }, { connectionStateRecovery: {} }))
  for (const node of nodes) {
    node.on('fault', (fault) => 'code' in fault && seen.add(String(fault.code)))
    node.onDeadLetter(() => seen.add('dead letter') && work())
    await net.run(node.subscribe('page.*', work, { timeout: 2_000 }))
    await net.run(node.subscribe('page.*', work, { group: 'search', maxInFlight: 5 }))
    await net.run(node.subscribe('mail.*', work, { group: 'mailer', retries: 1, maxInFlight: 3 }))
    await net.run(node.provide(`relay-${node.name}`, { relay: (data: unknown) => node.publish('late', data) }))
  }
  await net.settled()

  const pending: Promise<unknown>[] = []
  const data = (): string => 'a'.repeat(pick([10, 2_000, 100_000]))
  const publish = (node: ShoalNode, name: string, options = {}): unknown =>
    pending.push(node.publish(`${name}.${pick([1, 2, 3])}`, data(), options).catch(() => {}))
  const steps: ((node: ShoalNode) => unknown)[] = [
    (node) => Array.from({ length: 50 }, () => publish(node, 'page', { timeout: pick([200, 5_000]) })),
    (node) => Array.from({ length: 4 }, () => publish(node, 'mail')),
    (node) => {
      const cancel = new AbortController()
      publish(node, 'mail', { handled: ['mailer'], signal: cancel.signal })
      return net.sleep(50).then(() => cancel.abort())
    },
    async (node) => {
      const subscription = await node.subscribe('late', work)
      await node.callCb(`relay-${pick(nodes).name}`, 'relay', [data()])
      await subscription.stop()
    },
    (node) => Array.from({ length: 3 }, () => ios[nodes.indexOf(node)]?.emit('update', data())),
    (node) => {
      net.partition([node])
      return net.sleep(1_500).then(() => net.heal())
    },
  ]
  for (let step = 0; step < 60; step++) {
    const node = pick(nodes)
    if (step === 45) pending.push(seed % 2 === 0 ? node.close() : node.shutdown({ drain: 500 }))
    pending.push(Promise.resolve(pick(steps)(node)).catch(() => {}))
    await net.advance(pick([1, 20, 200]))
    if (nodes.some((each) => budgetOf(each).used >= 1)) seen.add('full budget')
  }
  await net.run(Promise.all(nodes.map((node) => node.close())))
  await net.run(Promise.all(pending))
  await net.advance(15_000)

  const used = nodes.map((node) => budgetOf(node).used)
  const sum = (charges: readonly (readonly [unknown, number])[]): number =>
    charges.reduce((total, [, bytes]) => total + bytes, 0)
  const countCaching = (): number => cacheCharges.filter(({ mock }) => sum(mock.calls) !== 0).length
  const cachingBefore = countCaching()
  await net.close()
  await servers.close()
  expect(used).toEqual([0, 0, 0])
  // The server of the node that closed first has gone on emitting, and keeps those events until it closes too.
  expect(cachingBefore).toBeLessThanOrEqual(1)
  expect(countCaching()).toBe(0)
  expect([...seen]).toEqual(expect.arrayContaining(['full budget', 'dead letter', 'EVENT_LOST']))
})

it('charges a Socket.IO message once while it is queued for several servers', async () => {
  assumeHeapLimit(64)
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  const servers = new SocketIoServers()
  const [sender, ...others] = [await net.node(), await net.node(), await net.node()] as const
  const io = servers.serve(sender)
  for (const node of others) servers.serve(node)
  await net.settled()
  io.emit('update', 'a'.repeat(2 ** 20))
  const queued = budgetOf(sender).used
  await net.advance(1_000)
  const acknowledged = budgetOf(sender).used
  await net.close()
  await servers.close()
  expect(queued).toBeCloseTo(1 / 32, 2)
  expect(acknowledged).toBe(0)
})
