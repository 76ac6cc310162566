/** A loop that publishes many events without awaiting them. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { assumeHeapLimit } from '../../support/heap-limit.ts'

// A `publish` that is still pending when the loop ends retains its async frames, which take more heap than its event.
it.each([
  { subscribers: 'a local subscriber', groups: [undefined], isLocal: true },
  { subscribers: 'two local groups', groups: ['mail', 'audit'], isLocal: true },
  { subscribers: 'a remote subscriber', groups: [undefined], isLocal: false },
])('finishes a publish that only queues its event for $subscribers within the loop', async ({ groups, isLocal }) => {
  assumeHeapLimit(8)
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  onTestFinished(() => net.close().then(() => void vi.unstubAllEnvs()))
  const importer = await net.node()
  const subscriber = isLocal ? importer : await net.node()
  let handled = 0
  for (const group of groups) await subscriber.subscribe('rows.imported', () => void handled++, group ? { group } : {})
  await net.settled()

  const counts = Array.from({ length: 1_000 }, (_, id) => importer.publish('rows.imported', { id }))
  const finishedInLoop = importer.inspect().events.unheard

  const queued = (await net.run(Promise.all(counts))).filter((count) => count === 0).length
  expect(queued).toBeGreaterThan(0)
  expect(finishedInLoop).toBe(queued)
  await net.advance(5_000)
  expect(handled).toBe(counts.length * groups.length)
})
