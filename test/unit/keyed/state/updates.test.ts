/** How `shoal/keyed` batches, retries and answers updates. Virtual time. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { beforeEach, describe, expect, it } from 'vitest'
import { currentCall, detached } from '../../../../src/index.ts'
import { append, KeyedScene, type List, Lists, outcomeOf } from '../../../support/add-ons/keyed-scene.ts'

let scene: KeyedScene
let net: KeyedScene['net']
beforeEach(() => {
  scene = new KeyedScene()
  net = scene.net
})

const MAYBE = 'CONNECTION_LOST/maybe'
const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

function takeOne(list: List = []): List {
  if (list.length === 0) throw new Error('empty')
  return list.slice(1)
}

it('waiting updates share one save, and each gets its own result', async () => {
  const { lists } = await scene.startServer()
  const updates = [lists.update(7, takeOne), lists.update(7, append('a')), lists.update('7', append('b'))]
  expect(await net.run(Promise.allSettled(updates))).toMatchObject([
    { reason: { message: 'empty' } },
    { value: ['a'] },
    { value: ['a', 'b'] },
  ])
  expect(scene.rows.get('7')).toEqual({ state: ['a', 'b'], version: 1 })
  expect(lists.stats()).toEqual({ keys: 1, queued: 0, feeds: 0, loads: 1, saves: 1, conflicts: 0, refused: 0 })
})

it("a change runs in its caller's async context, and the queries run in none", async () => {
  const tenant = new AsyncLocalStorage<string>()
  const seen: unknown[] = []
  const { lists } = await scene.startServer({
    load: () => void seen.push(tenant.getStore()),
    save: () => seen.push(tenant.getStore()) > 0,
  })
  const update = (): Promise<List> => lists.update('k', (list) => append(tenant.getStore())(list))
  expect(await net.run(Promise.all(['a', 'b'].map((name) => tenant.run(name, update))))).toEqual([['a'], ['a', 'b']])
  expect(seen).toEqual([undefined, undefined])
})

describe('an update that saves nothing', () => {
  it('is not rejected on stale state', async () => {
    const { lists } = await scene.startServer()
    await net.run(lists.get('k'))
    scene.write('k', ['a', 'b'])
    expect(await net.run(lists.update('k', takeOne))).toEqual(['b'])
  })

  it('does not rely on a load that began before it', async () => {
    const { lists } = await scene.startServer()
    scene.write('k', ['old'])
    void lists.get('k')
    await net.advance(7)
    scene.write('k', ['new'])
    expect(await net.run(lists.update('k', (list) => list!))).toEqual(['new'])
    expect(lists.stats().saves).toBe(0)
  })
})

describe('a conflict', () => {
  it('reloads the row and applies the change again', async () => {
    const { lists } = await scene.startServer()
    await net.run(lists.update('k', append('a')))
    scene.write('k', ['other'])
    expect(await net.run(lists.update('k', append('b')))).toEqual(['other', 'b'])
    expect(lists.stats().conflicts).toBe(1)
  })

  it('that keeps recurring fails the update after the timeout', async () => {
    const { lists } = await scene.startServer({
      save(...args) {
        scene.write('k', [])
        return scene.save(...args)
      },
    })
    expect(await scene.outcomes([lists.update('k', append('a'))])).toEqual(['DEADLINE_EXCEEDED/no'])
  })

  it('starves neither of two busy writers', async () => {
    const servers = [await scene.startServer({ timeout: 2_000 }), await scene.startServer({ timeout: 2_000 })]
    const updates: Promise<string>[] = []
    for (const _ of range(600)) {
      for (const { lists } of servers) updates.push(outcomeOf(lists.update('k', ([sum] = [0]) => [Number(sum) + 1])))
      await net.advance(5)
    }
    expect(new Set(await net.run(Promise.all(updates)))).toEqual(new Set(['ok']))
    expect(scene.rows.get('k')?.state).toEqual([1_200])
  })
})

it('an old copy does not overwrite a row that was created again with the same version', async () => {
  const { lists } = await scene.startServer()
  await net.run(lists.update('k', append('old')))
  await net.advance(2_000)
  scene.rows.set('k', { state: ['new'], version: 1 })
  expect(await net.run(lists.update('k', append('a')))).toEqual(['new', 'a'])
})

describe('a failed save', () => {
  it.each([0, 9, 19])('fails only the change that the database refuses (number %i of 20)', async (bad) => {
    const { lists } = await scene.startServer({
      save: (key, next, previous) =>
        next.state.includes(bad) ? Promise.reject(new Error('constraint')) : scene.save(key, next, previous),
    })
    const outcomes = await scene.outcomes(range(20).map((item) => lists.update('k', append(item))))
    expect(outcomes).toEqual(range(20).map((item) => (item === bad ? MAYBE : 'ok')))
    expect(scene.rows.get('k')?.state).toEqual(range(20).filter((item) => item !== bad))
  })

  it('does not fail other updates when its refused change is sent again', async () => {
    const { lists } = await scene.startServer({
      save: (key, next, previous) =>
        next.state.includes(0) ? Promise.reject(new Error('constraint')) : scene.save(key, next, previous),
    })
    expect(await scene.outcomes([lists.update('k', append(0))])).toEqual([MAYBE])
    expect(await scene.outcomes(range(3).map((item) => lists.update('k', append(item))))).toEqual([MAYBE, 'ok', 'ok'])
  })

  it.each([0, 7])('that commits %i ms later is not applied again', async (delayMs) => {
    const { lists } = await scene.startServer({
      save(...args) {
        if (lists.stats().saves > 1) return scene.save(...args)
        void net.sleep(delayMs).then(() => scene.save(...args))
        return net.sleep(1).then(() => Promise.reject(new Error('connection reset')))
      },
    })
    expect(await scene.outcomes(range(3).map((item) => lists.update('k', append(item))))).toEqual(Array(3).fill(MAYBE))
    expect(await net.run(lists.update('k', append('next')))).toEqual([0, 1, 2, 'next'])
  })

  it('is not retried for every change if the database refuses all writes', async () => {
    const { lists } = await scene.startServer({ save: () => Promise.reject(new Error('read-only')) })
    expect(await scene.outcomes(range(64).map((item) => lists.update('k', append(item))))).toEqual(
      Array(64).fill(MAYBE),
    )
    expect(lists.stats().saves).toBeLessThan(16)
  })

  it('stays in doubt if the next load fails', async () => {
    const down = (): Promise<never> => Promise.reject(new Error('down'))
    const { lists } = await scene.startServer({ save: down, load: () => (lists.stats().saves > 0 ? down() : null) })
    expect(await scene.outcomes(range(2).map((item) => lists.update('k', append(item))))).toEqual([MAYBE, MAYBE])
    expect(await scene.outcomes([lists.update('k', append('a'))])).toEqual(['UNAVAILABLE/no'])
  })

  it('that hangs frees its key after the timeout', async () => {
    const { lists } = await scene.startServer({
      save: (...args) => (lists.stats().saves > 1 ? scene.save(...args) : new Promise(() => {})),
    })
    expect(await scene.outcomes([lists.update('k', append('a'))])).toEqual([MAYBE])
    expect(await net.run(lists.update('k', append('b')))).toEqual(['b'])
  })
})

it.each<[string, (update: () => Promise<unknown>) => Promise<unknown>, number]>([
  ['drops its only update', (update) => update(), 0],
  ['keeps several updates', (update) => Promise.all([update(), update()]), 2],
  ['keeps an update that follows the cancellation', (update) => net.sleep(100).then(update), 1],
  ['keeps a detached update', (update) => detached(update), 1],
])('a cancelled call %s', async (_result, handler, stored) => {
  const { node, lists } = await scene.startServer({ load: () => net.sleep(500).then(() => undefined) })
  let signal: AbortSignal | undefined
  const run = (): Promise<unknown> => {
    signal = currentCall()?.signal
    return handler(() => lists.update('k', append('a')))
  }
  await node.provide('jobs', { run })
  void outcomeOf(node.callCb('jobs', 'run', [], { timeout: 50 }))
  await net.advance(1_000)
  expect([signal?.aborted, scene.rows.get('k')?.state.length ?? 0]).toEqual([true, stored])
})

it.each(['add', 'put'] as const)('a full queue refuses %s at once, and no call fails over', async (name) => {
  const options = { maxQueued: 2, save: () => net.sleep(4_000).then(() => 1) }
  const servers = [await scene.startServer(options), await scene.startServer(options)]
  const web = await net.node()
  const accepted = [web.stub(Lists)[name]('k', 1), web.stub(Lists)[name]('k', 2)]
  await net.advance(100)
  for (const caller of [web, ...servers.map(({ node }) => node)])
    for (const item of range(30))
      await expect(net.run(caller.stub(Lists)[name]('k', item), { timeout: 20 })).rejects.toMatchObject({
        code: 'REMOTE',
        remote: { code: 'OVERLOADED', executed: 'no' },
      })
  expect(await scene.outcomes(accepted)).toEqual(['ok', 'ok'])
  expect(servers.map(({ lists }) => lists.stats().loads).sort()).toEqual([0, 1])
  expect(servers.map(({ lists }) => lists.stats().refused).sort()).toEqual([0, 90])
})
