/** How a shutdown treats the updates that nobody awaits. Virtual time. */
import { expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { type KeyedStore, type KeyedStoreState, keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { append, KeyedScene, type List, Lists, outcomeOf } from '../../../support/add-ons/keyed-scene.ts'

type Work = (lists: KeyedStoreState<List>) => Promise<unknown>

const update: Work = (lists) => lists.update('k', append('a'))

async function startServer(queryMs: number) {
  const { net } = new KeyedScene()
  const rows = memoryStore()
  const store: KeyedStore = {
    ...rows,
    load: (key) => net.sleep(queryMs).then(() => rows.load(key)),
    save: (...args) => net.sleep(queryMs).then(() => rows.save(...args)),
  }
  const node = await net.node()
  node.on('fault', () => {})
  async function timeOfShutdown(options: Parameters<ShoalNode['shutdown']>[0]): Promise<number> {
    const startedAt = net.now()
    await net.run(node.shutdown(options))
    return net.now() - startedAt
  }
  return { net, node, timeOfShutdown, lists: keyedState<List>(node, Lists, { store }) }
}

it.each<[string, Work]>([
  ['update', update],
  ['updateOnce', (lists) => lists.updateOnce('k', { id: '1', input: 1 }, () => ({ state: ['a'], result: 1 }))],
  ['delete', (lists) => lists.delete('k')],
])('the stop hook runs after an unawaited %s that a call has started during the drain', async (_name, work) => {
  const { net, node, lists } = await startServer(500)
  const log: string[] = []
  async function run(): Promise<void> {
    await net.sleep(1_000)
    void outcomeOf(work(lists)).then((outcome) => log.push(outcome))
  }
  await node.provide('jobs', { run }, { stop: () => void log.push('stop') })
  const call = node.callCb('jobs', 'run', [])
  await net.advance(100)
  await net.run(Promise.all([call, node.shutdown()]))
  expect(log).toEqual(['ok', 'stop'])
})

it('an update that outlasts the drain time does not delay the shutdown, and rejects', async () => {
  const { net, lists, timeOfShutdown } = await startServer(4_000)
  const outcome = outcomeOf(update(lists))
  expect(await timeOfShutdown({ drain: 1_000 })).toBeLessThan(1_500)
  expect(await net.run(outcome)).not.toBe('ok')
})

it('a loop that keeps updating does not make an unlimited drain endless', async () => {
  const { lists, timeOfShutdown } = await startServer(10)
  async function keepUpdating(): Promise<void> {
    for (;;) await update(lists)
  }
  void outcomeOf(keepUpdating())
  expect(await timeOfShutdown({ drain: Number.POSITIVE_INFINITY })).toBeLessThan(500)
})
