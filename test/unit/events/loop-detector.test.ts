/** The table of event names for which a loop has been reported. */
import { expect, it } from 'vitest'
import { LoopDetector } from '../../../src/events/diagnostics/loop-detector.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

it('reports loops for 100 event names, and reports a new name an hour after the table has filled', async () => {
  await using net = createTestNetwork()
  const node = await net.node({ name: 'shop' })
  let now = 0
  let reports = 0
  const detector = new LoopDetector({ clock: { wallMs: () => now }, onFault: () => reports++ })
  await node.provide('orders', { publish: (event: string) => void detector.headersFor(event, undefined) })
  const loop = (event: string): Promise<unknown> =>
    net.run(node.callCb('orders', 'publish', [event], { headers: { 'shoal-causes': `1000 ${now}` } }))
  for (let n = 0; n < 110; n++) await loop(`old.${n}`)
  now += 3_599_000
  await loop('new')
  expect(reports).toBe(100)
  now += 1_000
  await loop('new')
  await loop('new')
  expect(reports).toBe(101)
})
