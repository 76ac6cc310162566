/** Many feeds of `shoal/keyed` leave room for updates. Virtual time. */
import { expect, it } from 'vitest'
import { keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { append, KeyedScene, type List, Lists } from '../../../support/add-ons/keyed-scene.ts'

const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

it('refuses a feed beyond maxFeeds with the remedy, and accepts one again after another has ended', async () => {
  const scene = new KeyedScene()
  const { lists } = await scene.startServer({ maxFeeds: 2 })
  const feeds = ['a', 'b', 'a'].map((key) => lists.watch(key))
  expect(await scene.outcomes(feeds.map((feed) => feed.next()))).toEqual(['ok', 'ok', 'OVERLOADED/no'])
  await expect(lists.watch('c').next()).rejects.toThrow(
    /has 2 open feeds.*shared: true.*maxFeeds.*forwarded headers.*ignoreQuery/,
  )
  await feeds[0]?.return()
  expect(await scene.outcomes([lists.watch('c').next(), lists.update('a', append(1))])).toEqual(['ok', 'ok'])
})

it('limits the feeds to 4,000 by default', async () => {
  const scene = new KeyedScene()
  const { node } = await scene.startServer()
  const states = [
    keyedState<List>(node, Lists, { store: memoryStore() }),
    keyedState<List>(node, Lists, { store: memoryStore(), maxFeeds: Number.POSITIVE_INFINITY }),
  ]
  for (const state of states) await scene.outcomes(range(4_001).map(() => state.watch('a').next()))
  expect(states.map((state) => state.stats().feeds)).toEqual([4_000, 4_001])
})

async function watchKeys(loadMs: number) {
  const scene = new KeyedScene()
  const loads = { running: 0, peak: 0 }
  const { lists } = await scene.startServer({
    async load(key) {
      loads.peak = Math.max(loads.peak, ++loads.running)
      await scene.net.sleep(loadMs)
      loads.running--
      return scene.rows.get(String(key))
    },
  })
  const feeds = range(1_000).map((key) => lists.watch(key))
  await scene.outcomes(feeds.map((feed) => feed.next()))
  loads.peak = 0
  const changedAt = scene.net.now()
  for (const key of range(1_000)) scene.write(String(key), ['changed'])
  await scene.net.run(Promise.all(feeds.map((feed) => feed.next())))
  return { peak: loads.peak, delayMs: scene.net.now() - changedAt }
}

it('reloads watched keys in groups of 50', async () => {
  const { peak, delayMs } = await watchKeys(10)
  expect(peak).toBe(50)
  expect(delayMs).toBeLessThan(2_500)
})

it('shows the change of another writer after about twice maxAge if the database is slow', async () => {
  expect((await watchKeys(800)).delayMs).toBeLessThan(4_500)
})

it('gives readers that have seen different states each the correct next state', async () => {
  const scene = new KeyedScene()
  const { lists } = await scene.startServer()
  const set = (item: number) => scene.net.run(lists.update('a', () => [item]))
  const [early, late] = [lists.watch('a'), lists.watch('a')]
  await set(1)
  await early.next()
  await set(2)
  await late.next()
  await set(1)
  const next = Promise.all([early.next(), late.next()])
  await set(3)
  expect((await next).map(({ value }) => value)).toEqual([[3], [1]])
})

it('fails the feed of a restored row with UNAVAILABLE, and gives that row to the next feed', async () => {
  const scene = new KeyedScene()
  const { lists } = await scene.startServer()
  scene.rows.set('a', { state: [1, 2], version: 2 })
  const feed = lists.watch('a')
  await scene.net.run(feed.next())
  scene.rows.set('a', { state: [1], version: 1 })
  expect(await scene.outcomes([feed.next()])).toEqual(['UNAVAILABLE/no'])
  expect((await scene.net.run(lists.watch('a').next())).value).toEqual([1])
})
