/** How unused keys share the memory budget. Virtual time. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { budgetOf } from '../../../../src/base/memory-budget.ts'
import { append, KeyedScene } from '../../../support/add-ons/keyed-scene.ts'
import { MIB } from '../../../support/budgets.ts'
import { assumeHeapLimit } from '../../../support/heap-limit.ts'

/** A cached key takes a quarter of a MiB, because it has both the state and its JSON text. */
const STATE = ['n'.repeat(MIB / 8)]

let scene: KeyedScene
beforeEach(() => {
  assumeHeapLimit(32)
  scene = new KeyedScene()
})
afterEach(() => void vi.unstubAllEnvs())

async function serverWithKeys(count: number) {
  const server = await scene.startServer()
  for (let key = 0; key < count; key++) {
    scene.write(`list-${key}`, STATE)
    expect(await scene.net.run(server.lists.get(`list-${key}`))).toEqual(STATE)
  }
  return server
}

it('evicts the least recently used keys at half of the heap, far below maxKeys', async () => {
  const { lists } = await serverWithKeys(100)
  expect(lists.stats().keys).toBe(63)
  await scene.net.run(lists.get('list-99'))
  expect(lists.stats().loads).toBe(100)
  expect(await scene.net.run(lists.get('list-0'))).toEqual(STATE)
  expect(lists.stats().loads).toBe(101)
})

it('gives memory up to running work, but keeps a watched key', async () => {
  const { node, lists } = await serverWithKeys(50)
  const feed = lists.watch('list-0')[Symbol.asyncIterator]()
  await scene.net.run(feed.next())
  budgetOf(node).charge('other work', 16 * MIB)
  expect(lists.stats().keys).toBe(8)
  await scene.net.run(lists.update('list-0', append('more')))
  expect((await scene.net.run(feed.next())).value).toEqual([...STATE, 'more'])
  await feed.return?.()
})

it('measures a key again after an update', async () => {
  const { lists } = await scene.startServer()
  for (const item of ['small', STATE[0]])
    for (let key = 0; key < 100; key++) await scene.net.run(lists.update(`list-${key}`, append(item)))
  expect(lists.stats().keys).toBe(63)
})

it('leaves the whole share of the caches to others when its node has closed', async () => {
  const { node } = await serverWithKeys(50)
  await scene.net.run(node.close())
  const evictOldest = vi.fn(() => budgetOf(node).chargeCache(cache, -MIB))
  const cache = { evictOldest }
  budgetOf(node).chargeCache(cache, 16 * MIB)
  expect(evictOldest).not.toHaveBeenCalled()
  budgetOf(node).chargeCache(cache, MIB)
  expect(evictOldest).toHaveBeenCalledOnce()
})
