/** Reads, feeds and the eviction of keys in `shoal/keyed`. Virtual time. */
import { getEventListeners } from 'node:events'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { append, KeyedScene, Lists, outcomeOf } from '../../../support/add-ons/keyed-scene.ts'

let scene: KeyedScene
let net: KeyedScene['net']
beforeEach(() => {
  scene = new KeyedScene()
  net = scene.net
})

const KEYS = Array.from({ length: 300 }, (_, index) => `list-${index}`)

describe('get', () => {
  it('answers from memory until maxAge after the start of the load, and then shares one load', async () => {
    const { lists } = await scene.startServer()
    expect(await net.run(lists.get('k'))).toBeUndefined()
    scene.write('k', ['a'])
    await net.advance(1_985)
    expect(await net.run(lists.get('k'))).toBeUndefined()
    await net.advance(6)
    expect(await net.run(Promise.all([lists.get('k'), lists.get('k')]))).toEqual([['a'], ['a']])
    expect(lists.stats().loads).toBe(2)
  })

  it('with maxAge 0 does not rely on a load that began before it', async () => {
    const { lists } = await scene.startServer()
    void lists.get('k')
    await net.advance(7)
    scene.write('k', ['a'])
    expect(await net.run(lists.get('k', { maxAge: 0 }))).toEqual(['a'])
  })

  it('does not show a change while it is being saved', async () => {
    const { lists } = await scene.startServer()
    await net.run(lists.update('k', append('a')))
    const update = lists.update('k', append('b'))
    await net.advance(2)
    expect(await net.run(lists.get('k'))).toEqual(['a'])
    await net.run(update)
  })

  it('caches a key only on its first choice, and drops the keys that move', async () => {
    const { node, lists } = await scene.startServer({ maxAge: 60_000 })
    const readAll = (): Promise<unknown> => net.run(Promise.all(KEYS.map((key) => lists.get(key))))
    await readAll()
    await scene.startServer()
    await net.advance(10)
    const kept = KEYS.filter((key) => node.getNodes(Lists, { key })[0] === node.name)
    expect(kept.length).toBeLessThan(200)
    expect(lists.stats().keys).toBe(kept.length)
    await readAll()
    expect(lists.stats()).toMatchObject({ keys: kept.length, loads: 2 * KEYS.length - kept.length })
  })

  it.each(['', 0, 'x'.repeat(1_024), '__proto__'])('accepts an unusual key (%#)', async (key) => {
    const { lists } = await scene.startServer()
    scene.write(String(key), ['a'])
    expect(await net.run(lists.get(key))).toEqual(['a'])
  })
})

describe('a feed', () => {
  it('skips values for a slow reader, omits equal values, and finds the changes of other writers', async () => {
    const { lists } = await scene.startServer()
    const feed = lists.watch('k')
    expect(await net.run(feed.next())).toEqual({ done: false, value: undefined })
    for (const item of ['a', 'b']) await net.run(lists.update('k', append(item)))
    expect((await net.run(feed.next())).value).toEqual(['a', 'b'])
    const next = feed.next()
    await net.run(lists.update('k', () => ['a', 'b']))
    await net.advance(5_000)
    scene.write('k', ['other'])
    expect((await net.run(next, { timeout: 2_300 })).value).toEqual(['other'])
  })

  it.each([0, 1])('ends at return() during a pending next(), after %i values', async (count) => {
    const { lists } = await scene.startServer()
    const { signal } = new AbortController()
    const feed = lists.watch('k', { signal })
    if (count > 0) await net.run(feed.next())
    const results = await net.run(Promise.all([feed.next(), feed.return()]), { timeout: 1 })
    expect(results).toMatchObject([{ done: true }, { done: true }])
    expect([lists.stats().feeds, getEventListeners(signal, 'abort')]).toEqual([0, []])
  })

  it('releases its key when its signal is aborted, and throws the reason', async () => {
    const { lists } = await scene.startServer()
    const controller = new AbortController()
    const { signal } = controller
    const feed = lists.watch('k', { signal })
    await net.run(feed.next())
    controller.abort(new Error('enough'))
    expect(lists.stats().feeds).toBe(0)
    expect(await scene.outcomes([feed.next(), lists.watch('k', { signal }).next()])).toEqual(['enough', 'enough'])
  })

  it('releases its key when its remote reader leaves', async () => {
    const { lists } = await scene.startServer()
    const feed = (await net.node()).stub(Lists).watch('k')[Symbol.asyncIterator]()
    await net.run(feed.next())
    expect(lists.stats().feeds).toBe(1)
    await feed.return?.()
    await net.advance(10)
    expect(lists.stats().feeds).toBe(0)
  })

  it('throws if a load has failed while its reader was busy', async () => {
    const { lists } = await scene.startServer({ load: () => (lists.stats().loads > 1 ? Promise.reject('down') : null) })
    const feed = lists.watch('k')
    await net.run(feed.next())
    await net.advance(3_000)
    expect(await scene.outcomes([feed.next()])).toEqual(['UNAVAILABLE/no'])
  })

  it.each(['a shutdown', 'a weight of 0'])('fails after %s, and its node logs no warning', async (cause) => {
    const [{ node, registration, warnings }, other] = [await scene.startServer(), await scene.startServer()]
    const key = KEYS.find((each) => node.getNodes(Lists, { key: each })[0] === node.name)!
    const feed = other.node.stub(Lists).watch(key)[Symbol.asyncIterator]()
    await net.run(feed.next())
    if (cause === 'a shutdown') await net.run(node.shutdown(), { timeout: 4_000 })
    else registration.setWeight(0)
    await expect(net.run(feed.next(), { timeout: 10 })).rejects.toMatchObject({ remote: { code: 'UNAVAILABLE' } })
    expect(warnings).toEqual([])
  })

  it('yields one value on a node that is not the first choice', async () => {
    const { lists, registration } = await scene.startServer()
    await net.run(registration.stop())
    const feed = lists.watch('k')
    expect(await scene.outcomes([feed.next(), feed.next()])).toEqual(['ok', 'UNAVAILABLE/no'])
    expect(lists.stats().keys).toBe(0)
  })
})

it('evicts the least recently used keys above maxKeys, and all unused keys after a minute', async () => {
  const { node, lists } = await scene.startServer({ maxKeys: 2 })
  const [on, off] = [vi.spyOn(node, 'on'), vi.spyOn(node, 'off')]
  const feed = lists.watch('watched')
  await net.run(feed.next())
  for (const key of ['a', 'b', 'a', 'c', 'a']) await net.run(lists.get(key))
  expect(lists.stats()).toMatchObject({ keys: 3, loads: 4 })
  await net.advance(61_000)
  expect(lists.stats().keys).toBe(1)
  await feed.return()
  await net.advance(61_000)
  expect([lists.stats().keys, off.mock.calls]).toEqual([0, [on.mock.calls[0]]])
})

it('a node that closes answers every request, and keeps no timer, listener or state', async () => {
  const { node, lists } = await scene.startServer({ save: () => new Promise(() => {}) })
  const [on, off] = [vi.spyOn(node, 'on'), vi.spyOn(node, 'off')]
  const feed = lists.watch('watched')
  await net.run(Promise.all([feed.next(), lists.get('unused')]))
  const saving = [lists.update('k', append('a')), lists.update('k', append('b'))]
  await net.advance(20)
  const outcomes = [...saving, lists.update('k', append('c')), lists.get('k', { maxAge: 0 }), feed.next()].map(
    outcomeOf,
  )
  await net.run(node.close())
  const maybe = 'CONNECTION_LOST/maybe'
  // The service stops first, so the feed sees its key move.
  expect(await net.run(Promise.all(outcomes))).toEqual([maybe, maybe, 'CLOSED', 'CLOSED', 'UNAVAILABLE/no'])
  expect(await scene.outcomes([lists.get('unused')])).toEqual(['CLOSED'])
  expect(lists.stats()).toMatchObject({ keys: 0, queued: 0, feeds: 0, loads: 3, saves: 1 })
  expect([off.mock.calls, net.stats().pending]).toEqual([[on.mock.calls[0]], 0])
})

it('runs no query if it is first used after its node has closed', async () => {
  const { node, lists } = await scene.startServer()
  await net.run(node.close())
  expect(await scene.outcomes([lists.update('k', append('a'))])).toEqual(['CLOSED'])
  expect(lists.stats()).toMatchObject({ keys: 0, loads: 0 })
})
