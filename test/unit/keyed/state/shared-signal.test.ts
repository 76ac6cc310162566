/** Node.js can warn of a leak if a signal has more than ten listeners, and one call or signal often has more feeds. */
import { getEventListeners } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { defineService, method } from '../../../../src/index.ts'
import { keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('feeds that share a signal add one listener to it, and all remaining feeds fail when it is aborted', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const node = await net.node()
  const Prices = defineService(
    'prices',
    { version: '1.0.0' },
    { get: method<[id: number], number | undefined>({ key: (id) => id }) },
  )
  const prices = keyedState<number>(node, Prices, { store: memoryStore() })
  await net.run(node.provide(Prices, { get: (id) => prices.get(id) }))
  const controller = new AbortController()
  const { signal } = controller
  const feeds = Array.from({ length: 12 }, (_, id) => prices.watch(id, { signal }))
  await net.run(Promise.all(feeds.map((feed) => feed.next())))
  expect(getEventListeners(signal, 'abort')).toHaveLength(1)

  await feeds.shift()?.return()
  controller.abort('stopped')
  for (const feed of feeds) await expect(net.run(feed.next())).rejects.toBe('stopped')
  expect(getEventListeners(signal, 'abort')).toEqual([])
})
