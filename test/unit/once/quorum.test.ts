/** The option `quorum` while a lease is confirmed and renewed. Virtual time. */
import { describe, expect, it } from 'vitest'
import type { Middleware, ShoalError, ShoalNode } from '../../../src/index.ts'
import { cronCoordinator, keepOne, runOnce } from '../../../src/once/index.ts'
import type { Lease } from '../../../src/once/lease.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const KEY = 'billing:2026-01-01T00:00:00.000Z'

/** Starts participants, oldest first. `onLease` is called before an arbiter handles a lease. */
async function start(net: TestNetwork, count: number, onLease: (lease: Lease, arbiter: string) => void = () => {}) {
  const nodes: ShoalNode[] = []
  const faults: string[] = []
  for (const name of 'abcde'.slice(0, count)) {
    const observe: Middleware = (call, next) => {
      if (call.service === 'shoal.once' && call.method === 'ask') onLease(call.args[0] as Lease, name)
      return next()
    }
    const node = await net.node({ name, use: [observe] })
    node.on('fault', (fault) => faults.push(`${name} ${(fault as ShoalError).code} ${fault.message}`))
    cronCoordinator(node)
    nodes.push(node)
    await net.advance(10)
  }
  await net.advance(3_000)
  return { nodes: nodes as [ShoalNode, ShoalNode, ShoalNode, ...ShoalNode[]], faults }
}

const STARTERS: Record<string, (node: ShoalNode, work: () => void) => Promise<unknown>> = {
  runOnce: (node, work) => runOnce(node, KEY, work, { quorum: 2 }),
  'runOnce with retry': (node, work) => runOnce(node, KEY, work, { quorum: 2, retry: true }),
  cronCoordinator: async (node, work) => (await cronCoordinator(node, { quorum: 2 }).shouldRun(KEY, 30_000)) && work(),
  keepOne: (node, work) =>
    keepOne(
      node,
      'outbox',
      ({ signal }) => {
        work()
        return node.clock.sleep(Number.POSITIVE_INFINITY, { signal })
      },
      { quorum: 2 },
    ),
}

describe('a node that is partitioned between its claim and its confirmation', () => {
  it.each(Object.entries(STARTERS))('leaves the work of %s to the majority', async (_, begin) => {
    await using net = createTestNetwork({ latencyMs: 5 })
    // The youngest node claims at its own table last.
    const { nodes, faults } = await start(net, 3, ({ node, phase }, arbiter) => {
      if (node === 'c' && arbiter === 'c' && phase === 'asks') net.partition([nodes[2]])
    })
    const started: string[] = []
    void begin(nodes[2], () => started.push('minority'))
    await net.advance(4_000)
    for (const node of nodes.slice(0, 2)) void begin(node, () => started.push('majority'))
    await net.advance(3_000)
    expect(started).toEqual(['majority'])
    expect(faults).toContainEqual(expect.stringMatching(/^c NOT_RUN .* only 1 of the nodes .* the quorum is 2/))
  })
})

describe('a confirmation', () => {
  it('reaches its quorum through another participant if an arbiter crashes', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { nodes, faults } = await start(net, 5, ({ phase }, arbiter) => {
      if (arbiter === 'c' && phase === 'asks') net.crash(nodes[1])
    })
    const copies = async (): Promise<number> => {
      const tables = await nodes[0].callCbAll('shoal.once', 'notes', [], { nodes: ['a', 'c', 'd', 'e'] })
      return tables.filter((table) => 'value' in table && (table.value as Lease[])[0]?.phase === 'runs').length
    }
    const { value } = await net.run(runOnce(nodes[0], KEY, copies, { quorum: 3 }))
    expect(value).toBeGreaterThanOrEqual(3)
    expect(faults.filter((fault) => fault.includes('NOT_RUN'))).toEqual([])
  })

  it('does not start a job with retry if the quorum was lost while it waited for a slow arbiter', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { nodes } = await start(net, 3, ({ phase }, arbiter) => {
      if (arbiter !== 'c' || phase !== 'asks') return
      net.freeze(nodes[1])
      void nodes[2].clock.sleep(100).then(() => net.partition([nodes[2]]))
    })
    const result = await net.run(runOnce(nodes[2], KEY, () => {}, { quorum: 2, retry: true }))
    expect(result).toMatchObject({ ran: false, reason: 'not-allowed' })
    net.thaw(nodes[1])
  })
})

it('does not count an arbiter that rejects a renewal toward the quorum', async () => {
  await using net = createTestNetwork({ latencyMs: 5 })
  let held: Lease | undefined
  const { nodes } = await start(net, 3, (lease) => (held = lease))
  let signal: AbortSignal | undefined
  const work = (context: { signal: AbortSignal }) => {
    signal = context.signal
    return nodes[0].clock.sleep(Number.POSITIVE_INFINITY, context)
  }
  void runOnce(nodes[0], KEY, work, { quorum: 2, retry: true })
  await net.advance(500)
  // The owner reaches only itself and b, and b has given the ID to c. As the oldest arbiter, the owner wins that tie.
  net.partition([nodes[2]])
  const rival = { ...held, node: 'c', phase: 'ended' }
  await net.run(nodes[1].callCb('shoal.once', 'take', [[rival]], { nodes: ['b'] }))
  await net.advance(1_500)
  expect(signal?.aborted).toBe(true)
})

describe('a confirmation that was withdrawn for lack of a quorum', () => {
  /** `a` stores the confirmation of `c`, and is partitioned from `c` before the reply and the withdrawal arrive. */
  async function withdrawBehindPartition(net: TestNetwork) {
    let confirmation: Lease | undefined
    const cluster = await start(net, 3, (lease, arbiter) => {
      if (confirmation !== undefined || arbiter !== 'a' || lease.phase !== 'runs') return
      confirmation = lease
      net.partition([cluster.nodes[2]])
    })
    const { nodes } = cluster
    const denied = await net.run(runOnce(nodes[2], KEY, () => {}, { quorum: 3 }))
    expect(denied).toMatchObject({ ran: false, reason: 'not-allowed' })
    net.heal()
    await net.settled()
    await net.advance(3_000)
    return { nodes, confirmation: confirmation as Lease }
  }

  it.each([0, 2])('does not block the ID when a delayed copy reaches the arbiters (caller %d)', async (caller) => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { nodes, confirmation } = await withdrawBehindPartition(net)
    // Another node's claim and withdrawal erase every trace of the first attempt, and then a delayed copy arrives.
    const claim = { ...confirmation, node: 'b', phase: 'free' }
    for (const lease of [{ ...confirmation, phase: 'free', step: 100 }, claim, confirmation])
      await net.run(nodes[0].callCbAll('shoal.once', 'ask', [lease]))
    const run = () => net.run(runOnce(nodes[caller] as ShoalNode, KEY, () => 'billed', { quorum: 3 }))
    expect(await run()).toEqual({ ran: true, value: 'billed' })
    expect(await run()).toEqual({ ran: false })
  })

  it('does not make a later run of the same node look withdrawn', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { nodes, confirmation } = await withdrawBehindPartition(net)
    await net.run(nodes[0].callCbAll('shoal.once', 'ask', [{ ...confirmation, phase: 'free', step: 100 }]))
    let runs = 0
    const work = () => net.sleep(5_000 * ++runs)
    void runOnce(nodes[2], KEY, work, { quorum: 3 })
    await net.until(() => runs === 1, { timeout: 5_000 })
    expect(await net.run(runOnce(nodes[0], KEY, work, { quorum: 3 }))).toEqual({ ran: false })
    expect(runs).toBe(1)
  })
})
