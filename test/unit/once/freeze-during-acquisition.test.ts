/** Freezes while a node acquires a lease, without a majority quorum. Virtual time. */
import { describe, expect, it } from 'vitest'
import type { OutgoingMiddleware, ShoalError, ShoalNode } from '../../../src/index.ts'
import { cronCoordinator, runOnce } from '../../../src/once/index.ts'
import type { Lease } from '../../../src/once/lease.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const ID = 'invoices:2026-12'

/** Starts participants, oldest first. `onLease` is called before the youngest sends a lease. */
async function start(net: TestNetwork, count: number, onLease: (lease: Lease) => void) {
  const nodes: ShoalNode[] = []
  const notRun: string[] = []
  for (const name of 'abcde'.slice(0, count)) {
    const observe: OutgoingMiddleware = (call, next) => {
      if (call.method === 'ask' && (call.args[0] as Lease).id === ID) onLease(call.args[0] as Lease)
      return next()
    }
    const node = await net.node({ name, useOutgoing: nodes.length === count - 1 ? [observe] : [] })
    node.on('fault', (fault) => (fault as ShoalError).code === 'NOT_RUN' && notRun.push(`${name}: ${fault.message}`))
    cronCoordinator(node)
    nodes.push(node)
    await net.advance(10)
  }
  await net.advance(3_000)
  return { nodes, oldest: nodes[0] as ShoalNode, youngest: nodes.at(-1) as ShoalNode, notRun }
}

const OPTIONS = [{ retry: false }, { retry: true }, { quorum: 1 }]

describe.each(OPTIONS)('a node that freezes while it acquires a job with %j', (options) => {
  it.each([2, 4])('does not start the job after another of %d nodes has run it', async (count) => {
    let takeovers = 0
    // The node freezes before it sends a message, or while the reply is on its way.
    for (const [phase, delayMs] of [
      ['asks', 3],
      ['asks', 11],
      ['runs', 0],
      ['runs', 3],
    ] as const) {
      await using net = createTestNetwork({ latencyMs: 2 })
      let isDue = true
      // A paused virtual machine also sends nothing that the process has already written.
      const freeze = (): void => {
        net.partition([youngest])
        net.freeze(youngest)
      }
      const { oldest, youngest } = await start(net, count, (lease) => {
        if (!isDue || lease.phase !== phase) return
        isDue = false
        if (delayMs === 0) freeze()
        else void net.sleep(delayMs).then(freeze)
      })
      const started: string[] = []
      const run = (node: ShoalNode) => runOnce(node, ID, () => started.push(node.name), options)
      // The first job opens the connections.
      await net.run(runOnce(youngest, 'first', () => {}))
      const frozen = run(youngest)
      await net.advance(100)
      const other = run(oldest)
      await net.advance(40_000)
      net.heal()
      net.thaw(youngest)
      await net.run(Promise.all([frozen, other]))
      expect(started, `frozen ${delayMs} ms after '${phase}'`).toHaveLength(1)
      if (started[0] === oldest.name) takeovers++
    }
    expect(takeovers).toBeGreaterThan(0)
  })
})

it('does not start a job after a freeze during which the job ran and all arbiters were replaced', async () => {
  await using net = createTestNetwork({ latencyMs: 2 })
  let isDue = true
  const { nodes, oldest, youngest } = await start(net, 5, ({ phase }) => {
    if (!isDue || phase !== 'runs') return
    isDue = false
    net.partition([youngest])
    net.freeze(youngest)
  })
  const frozen = runOnce(youngest, ID, () => 'twice')
  await net.advance(100)
  expect(await net.run(runOnce(oldest, ID, () => 'sent'))).toEqual({ ran: true, value: 'sent' })
  for (const old of nodes.slice(0, 3)) {
    cronCoordinator(await net.node({ name: `new-${old.name}`, seeds: [old.name] }))
    await net.advance(3_000)
    await net.run(old.shutdown())
  }
  net.heal()
  net.thaw(youngest)
  expect(await net.run(frozen)).toEqual({ ran: false })
})

it('reports a job if the node leaves between an outdated confirmation and its next claim', async () => {
  await using net = createTestNetwork({ latencyMs: 2 })
  let confirmations = 0
  const { youngest, notRun } = await start(net, 3, ({ phase }) => {
    if (phase === 'free') void youngest.shutdown()
    if (phase !== 'runs' || confirmations++ > 0) return
    net.partition([youngest])
    net.freeze(youngest)
    void net.sleep(1_500).then(() => net.thaw(youngest))
  })
  expect(await net.run(runOnce(youngest, ID, () => 'sent'))).toMatchObject({ ran: false, reason: 'not-allowed' })
  expect(notRun).toEqual([`c: '${ID}' was not run here: this node is leaving`])
})

it.each([2, 4])(
  'starts a job after one reply timeout if an arbiter of %d nodes freezes after the claims',
  async (count) => {
    await using net = createTestNetwork({ latencyMs: 2 })
    const { oldest, youngest } = await start(net, count, ({ phase }) => phase === 'runs' && net.freeze(oldest))
    const calledAt = net.now()
    const { value } = await net.run(runOnce(youngest, ID, () => net.now() - calledAt))
    expect(value).toBeLessThan(1_200)
    net.thaw(oldest)
  },
)

it('does not repeat a confirmation that another node has stored, even after slow claims', async () => {
  await using net = createTestNetwork({ latencyMs: 2 })
  const { nodes, oldest, youngest } = await start(net, 5, ({ phase }) => phase === 'runs' && net.freeze('b'))
  net.freeze(oldest)
  const calledAt = net.now()
  const { value } = await net.run(runOnce(youngest, ID, () => net.now() - calledAt))
  expect(value).toBeLessThan(2_200)
  for (const node of nodes.slice(0, 2)) net.thaw(node)
})

it('starts a job with retry on a node that is frozen during every confirmation', async () => {
  await using net = createTestNetwork({ latencyMs: 2 })
  const { youngest } = await start(net, 2, ({ phase }) => {
    if (phase !== 'runs') return
    void net.sleep(1).then(async () => {
      net.freeze(youngest)
      await net.sleep(1_400)
      net.thaw(youngest)
    })
  })
  expect(await net.run(runOnce(youngest, ID, () => 'sent', { retry: true }))).toEqual({ ran: true, value: 'sent' })
})
