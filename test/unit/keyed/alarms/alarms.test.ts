/** When and where the alarms of `shoal/keyed` run, and how they stop. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { keyedState, withAlarms } from '../../../../src/keyed/index.ts'
import { outcomeOf } from '../../../support/add-ons/keyed-scene.ts'
import {
  fail,
  type Handler,
  hang,
  KeyedStoreScene,
  type Lot,
  Lots,
  MAIL_DUE,
  removeMail,
} from '../../../support/add-ons/keyed-store-scene.ts'

let scene: KeyedStoreScene
let net: KeyedStoreScene['net']
beforeEach(() => {
  scene = new KeyedStoreScene()
  net = scene.net
})

const slowMail: Handler = (...args) => net.sleep(2_000).then(() => removeMail(...args))

describe('an alarm', () => {
  it('starts without a poll if a save makes it due, and gets its key as a string', async () => {
    const mail = vi.fn(removeMail)
    const { lots } = await scene.startServer({ store: { ...scene.store, due: () => [] }, alarms: { mail } })
    const saved = await net.run(lots.update(7, () => MAIL_DUE))
    await net.advance(10)
    expect(mail.mock.calls).toEqual([['7', saved, expect.anything()]])
  })

  it('runs once within a second of its time, and its row is not loaded earlier', async () => {
    const mail = vi.fn(removeMail)
    const { node, lots } = await scene.startServer({ alarms: { mail } })
    scene.write('k', { $alarms: { unknown: 0, mail: node.clock.wallTime() + 5_000 } })
    await net.advance(4_999)
    expect(lots.stats().loads).toBe(0)
    await net.advance(1_010)
    expect(scene.row('k')?.alarms).toBe('{"unknown":0}')
    await net.advance(5_000)
    expect(mail).toHaveBeenCalledOnce()
  })

  it('runs only on the first choice of its key, and on the next choice after that node closes', async () => {
    const [hanging, working] = [vi.fn(hang), vi.fn(removeMail)]
    const { node } = await scene.startServer({ alarms: { mail: hanging }, alarmConcurrency: 20 })
    await scene.startServer({ alarms: { mail: working } })
    scene.writeDueMails(20)
    await net.advance(3_000)
    expect(hanging.mock.calls.length + working.mock.calls.length).toBe(20)
    expect(new Set(working.mock.calls.map(([key]) => node.getNodes(Lots, { key })[1]))).toEqual(new Set([node.name]))
    await net.run(node.close())
    await net.advance(15_000)
    expect(working).toHaveBeenCalledTimes(20)
  })

  it('does not run if another process has removed it from the cached state', async () => {
    const mail = vi.fn()
    const { lots } = await scene.startServer({ alarms: { mail }, maxAge: 60_000 })
    await lots.update('k', () => MAIL_DUE)
    scene.write('k', {})
    await net.advance(3_000)
    expect(mail).not.toHaveBeenCalled()
  })

  it('runs once at a time if keyedState was called twice', async () => {
    const alarms = { mail: vi.fn(slowMail) }
    const { node } = await scene.startServer({ alarms })
    keyedState<Lot>(node, Lots, { store: scene.store, alarms })
    scene.writeDueMails(1)
    await net.advance(6_000)
    expect(alarms.mail).toHaveBeenCalledOnce()
  })

  it.each<[string, Handler, number, RegExp[]]>([
    ['throws', fail, 3, [/^alarm-failed: .*'mail' failed/]],
    ['changes nothing', () => {}, 3, [/^alarm-failed: .*await an update/]],
    [
      'omits $alarms',
      (_key, _lot, { update }) => update(() => ({ price: 1 })),
      3,
      [/^alarm-failed: .*omits.*withAlarms/],
    ],
    ['records progress', (_key, _lot, { update }) => update((lot) => ({ ...lot, price: 1 })), 7, []],
  ])('is repeated if its handler %s', async (_name, handler, calls, faults) => {
    const mail = vi.fn(handler)
    await scene.startServer({ alarms: { mail } })
    scene.writeDueMails(1)
    await net.advance(7_100)
    expect(mail).toHaveBeenCalledTimes(calls)
    expect(scene.faultLines()).toEqual(faults.map((fault) => expect.stringMatching(fault)))
  })

  it('is not repeated after a failed save until a write succeeds, which stores no migration', async () => {
    const mail = vi.fn<Handler>(hang).mockImplementationOnce(removeMail)
    await scene.startServer({ alarms: { mail }, migrations: [() => ({ price: 1 })] })
    scene.write('k', MAIL_DUE)
    const before = scene.row('k')
    const save = vi.spyOn(scene.store, 'save').mockImplementation(fail)
    await net.advance(10_000)
    expect(mail).toHaveBeenCalledOnce()
    save.mockRestore()
    await net.advance(20_000)
    expect(mail).toHaveBeenCalledTimes(2)
    expect(scene.row('k')).toEqual({ ...before, version: 2 })
  })
})

describe('a handler', () => {
  it('sees with isDue that another update has moved its alarm', async () => {
    const seen: boolean[] = []
    const mail: Handler = async (key, lot, { isDue }) => {
      const moved = await lots.update(key, () => withAlarms(lot, { mail: node.clock.wallTime() + 60_000 }))
      seen.push(isDue(lot), isDue(moved))
    }
    const { node, lots } = await scene.startServer({ alarms: { mail } })
    scene.writeDueMails(1)
    await net.advance(5_000)
    expect(seen).toEqual([true, false])
  })

  it('does not restore a deleted key with its update', async () => {
    const mail = vi.fn<Handler>((key, lot, { update }) => lots.delete(key).then(() => update(() => lot)))
    const { lots } = await scene.startServer({ alarms: { mail } })
    scene.write('k', MAIL_DUE)
    await net.advance(3_000)
    expect(mail.mock.settledResults).toEqual([{ type: 'fulfilled', value: undefined }])
    expect(scene.row('k')).toMatchObject({ json: null, version: 2 })
  })

  it('can record its work while maxQueued refuses other updates and deletions', async () => {
    const mail = vi.fn<Handler>((key, lot, context) =>
      Promise.all([lots.update(key, () => lot), lots.delete(key), removeMail(key, lot, context)].map(outcomeOf)),
    )
    const { lots } = await scene.startServer({ alarms: { mail }, maxQueued: 1 })
    scene.writeDueMails(1)
    await net.advance(1_500)
    expect(mail).toHaveResolvedWith(['ok', 'OVERLOADED/no', 'ok'])
  })

  it('that hangs delays no other name, and is aborted and loses its slot after 30 s', async () => {
    const [close, mail] = [vi.fn<Handler>(hang), vi.fn(removeMail)]
    await scene.startServer({ alarms: { close, mail } })
    for (let key = 0; key < 11; key++) scene.write(String(key), { $alarms: { close: 0, mail: 0 } })
    const aborted = (): boolean[] => close.mock.calls.map(([, , { signal }]) => signal.aborted)
    await net.advance(29_900)
    expect(aborted()).toEqual(Array(10).fill(false))
    expect(mail).toHaveBeenCalledTimes(11)
    await net.advance(5_000)
    expect(aborted()).toEqual([...Array(10).fill(true), false])
    expect(scene.faultLines()).toEqual([expect.stringMatching(/^alarm-failed: .*'close' was aborted/)])
  })
})

describe('a poll', () => {
  it('reads at most 5,000 rows, and the next poll continues behind them', async () => {
    const close = vi.fn(hang)
    await scene.startServer({ alarms: { close } })
    const due = vi.spyOn(scene.store, 'due')
    scene.writeDueMails(5_000)
    scene.write('last', { $alarms: { close: Date.UTC(2020, 0) } })
    await net.advance(1_100)
    expect(due.mock.results.flatMap(({ value }) => value)).toHaveLength(5_000)
    await net.advance(1_000)
    expect([due.mock.calls.length, close.mock.calls.length]).toEqual([11, 1])
  })

  it('follows a failed poll, and skips a row with damaged alarms', async () => {
    const mail = vi.fn(removeMail)
    await scene.startServer({ alarms: { mail } })
    vi.spyOn(scene.store, 'due').mockImplementationOnce(fail)
    scene.write('a', MAIL_DUE, { alarms: '{' })
    scene.write('b', MAIL_DUE)
    await net.advance(2_100)
    expect(mail.mock.calls.map(([key]) => key)).toEqual(['b'])
    expect(scene.faultLines()).toEqual([
      expect.stringContaining('due failed'),
      expect.stringContaining('only with update'),
    ])
  })
})

describe('a node', () => {
  it('that leaves finishes running alarms before the stop hook, and starts no others', async () => {
    const mail = vi.fn(slowMail)
    const { node } = await scene.startNode({ alarms: { mail }, alarmConcurrency: 1 })
    const stop = vi.fn(() => scene.row('k0')?.version)
    await node.provide(Lots, {}, { stop })
    scene.writeDueMails(2)
    await net.advance(1_100)
    await net.run(node.leave())
    expect(stop).toHaveReturnedWith(2)
    expect([mail.mock.calls.length, scene.faults]).toEqual([1, []])
  })

  it('that drains waits for running alarms, and starts the others when it resumes', async () => {
    const mail = vi.fn(slowMail)
    const { node } = await scene.startServer({ alarms: { mail }, alarmConcurrency: 1 })
    const drain = (): Promise<unknown> =>
      net.run(node.call('shoal.node', 'drain', [null, { all: true }], { nodes: [node.name] }))
    scene.writeDueMails(2)
    await net.advance(1_100)
    await drain()
    await net.advance(500)
    expect(await drain()).toMatchObject({ background: 'draining' })
    await net.advance(5_000)
    expect(await drain()).toMatchObject({ background: 'drained' })
    expect(mail).toHaveBeenCalledOnce()
    await net.run(node.call('shoal.node', 'resume', [null], { nodes: [node.name] }))
    await net.advance(1_100)
    expect(mail).toHaveBeenCalledTimes(2)
  })

  it('that closes aborts running alarms, starts no others, and keeps no timer', async () => {
    const mail = vi.fn<Handler>(hang)
    const { node } = await scene.startServer({ alarms: { mail }, alarmConcurrency: 1 })
    scene.writeDueMails(2)
    await net.advance(1_100)
    scene.store.due = hang
    await net.advance(1_000)
    await net.run(node.close())
    await net.advance(10)
    expect(mail.mock.calls.map(([, , { signal }]) => signal.aborted)).toEqual([true])
    expect([net.stats().pending, scene.faults]).toEqual([0, []])
  })
})
