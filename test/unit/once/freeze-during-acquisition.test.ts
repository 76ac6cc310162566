/** A node that freezes or is partitioned while it acquires a lease, without a quorum. Virtual time. */
import { describe, expect, it } from 'vitest'
import type { OutgoingMiddleware, ShoalError, ShoalNode } from '../../../src/index.js'
import { cronCoordinator, runOnce } from '../../../src/once/index.js'
import type { Lease } from '../../../src/once/lease.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

const ID = 'invoices:2026-12'

/** Starts participants, oldest first. `onLease` is called before the youngest sends a lease, and may throw. */
async function start(net: TestNetwork, count: number, onLease: (lease: Lease) => void) {
  const nodes: ShoalNode[] = []
  const notRun: string[] = []
  for (const name of 'abcd'.slice(0, count)) {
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
  return { oldest: nodes[0] as ShoalNode, youngest: nodes.at(-1) as ShoalNode, notRun }
}

describe.each([false, true])('a node that freezes while it acquires a job (retry: %s)', (retry) => {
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
      const run = (node: ShoalNode) => runOnce(node, ID, () => started.push(node.name), { retry })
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

describe('a node whose confirmation reaches no other arbiter', () => {
  const cutOffBeforeConfirmation = (net: TestNetwork) =>
    start(net, 3, ({ phase }) => phase === 'runs' && net.partition(['c']))

  it('runs the job on its own side of a partition that lasts', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { youngest } = await cutOffBeforeConfirmation(net)
    expect(await net.run(runOnce(youngest, ID, () => 'sent'))).toEqual({ ran: true, value: 'sent' })
  })

  it('reports the job if it leaves before its next claim, because competitors may have given up', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { youngest, notRun } = await cutOffBeforeConfirmation(net)
    const result = runOnce(youngest, ID, () => 'sent')
    await net.advance(500)
    await net.run(youngest.shutdown())
    expect(await result).toMatchObject({ ran: false, reason: 'not-allowed' })
    expect(notRun).toEqual([`c: '${ID}' was not run here: this node is leaving`])
  })

  it('runs the job in the end if the arbiters grant every claim and fail every confirmation', async () => {
    await using net = createTestNetwork({ latencyMs: 5 })
    const { youngest } = await start(net, 3, ({ phase }) => {
      if (phase === 'runs') throw new Error('refused')
    })
    expect(await net.run(runOnce(youngest, ID, () => 'sent'))).toEqual({ ran: true, value: 'sent' })
  })
})
