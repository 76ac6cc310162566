/** A node that begins to leave while it is acquiring the lease on a scheduled time. Virtual time. */
import { expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { cronCoordinator } from '../../../src/once/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

const KEY = 'tick:2026-01-01T00:00:00.000Z'
/** With a latency of 2 ms, these fall into the claim, the confirmation, and the same two steps for the lock. */
const DELAYS_MS = [2, 6, 10, 14]

it.each([false, true])('runs the time once, and leave waits for the task (noOverlap: %s)', async (noOverlap) => {
  for (const delayMs of DELAYS_MS) {
    const net = createTestNetwork({ seed: 1, latencyMs: 2 })
    try {
      const [leaving, staying] = [await net.node({ name: 'leaving' }), await net.node({ name: 'staying' })]
      const faults: string[] = []
      const finished: string[] = []
      const schedule = (node: ShoalNode): (() => Promise<void>) => {
        node.on('fault', ({ message }) => faults.push(message))
        const coordinator = cronCoordinator(node, { noOverlap })
        return async () => {
          if (!(await coordinator.shouldRun(KEY, 30_000))) return
          if (await node.clock.sleep(3_000)) finished.push(node.name) // The sleep fails if the node closes.
          await coordinator.onComplete(KEY)
        }
      }
      const [earlyTask, lateTask] = [schedule(leaving), schedule(staying)]
      await net.advance(3_000)

      const due = earlyTask()
      await net.advance(delayMs)
      await net.run(Promise.all([due, leaving.shutdown(), lateTask()]))
      expect([finished.length, faults], `leave after ${delayMs} ms`).toEqual([1, []])
    } finally {
      await net.close()
    }
  }
})
