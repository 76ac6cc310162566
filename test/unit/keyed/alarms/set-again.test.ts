/** An alarm that another update sets while its handler runs, and the handlers that must still finish. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { withAlarms } from '../../../../src/keyed/index.ts'
import {
  type Handler,
  KeyedStoreScene,
  type Lot,
  MAIL_DUE,
  removeMail,
} from '../../../support/add-ons/keyed-store-scene.ts'

const WORK_MS = 2_000

let scene: KeyedStoreScene
let net: KeyedStoreScene['net']
beforeEach(() => {
  scene = new KeyedStoreScene()
  net = scene.net
})

const edit =
  (price: number, mail = 0) =>
  (lot: Lot | undefined) =>
    withAlarms<Lot>({ ...lot, price }, { mail })

/** Starts a server whose handler works for a while, and then ends with `finish`. Resolves during its first call. */
async function startMailing(finish: Handler) {
  const mailed: unknown[] = []
  const mail: Handler = async (key, lot, context) => {
    mailed.push(lot.price)
    await net.sleep(WORK_MS)
    await finish(key, lot, context)
  }
  const server = await scene.startServer({ alarms: { mail } })
  await net.run(server.lots.update('k', edit(1)))
  await net.until(() => mailed.length === 1)
  return { ...server, mailed }
}

describe('an alarm that is set again while its handler runs', () => {
  it.each(['its owner', 'another node'])('runs again if the update is made on %s', async (writer) => {
    const other = await scene.startNode()
    const { lots, mailed } = await startMailing(removeMail)
    await net.run((writer === 'its owner' ? lots : other.lots).update('k', edit(2)))
    await net.advance(20_000)
    expect([mailed, scene.row('k')?.alarms, scene.faults]).toEqual([[1, 2], null, []])
  })

  it('runs again if the handler removes it with the update of the keyed state', async () => {
    const server = await startMailing((key) =>
      server.lots.update(key, (lot = {}) => withAlarms(lot, { mail: undefined })),
    )
    await net.run(server.lots.update('k', edit(2)))
    await net.advance(20_000)
    expect([server.mailed, scene.row('k')?.alarms]).toEqual([[1, 2], null])
  })

  it('is not postponed by its handler', async () => {
    const later = Date.UTC(2100, 0)
    const { lots, mailed } = await startMailing((_key, _lot, { update }) =>
      update((lot) => withAlarms(lot, { mail: later })),
    )
    await net.run(lots.update('k', edit(2)))
    await net.advance(20_000)
    expect([mailed, scene.row('k')?.dueAt]).toEqual([[1, 2], later])
  })

  it('keeps its new time if that time is in the future', async () => {
    const { node, lots, mailed } = await startMailing(removeMail)
    const later = Math.floor(node.clock.wallTime()) + 10_000
    await net.run(lots.update('k', edit(2, later)))
    await net.advance(9_000)
    expect([mailed, scene.row('k')?.dueAt]).toEqual([[1], later])
    await net.advance(3_000)
    expect(mailed).toEqual([1, 2])
  })

  it('is removed by a change that also records its work, so that the work is not repeated', async () => {
    const { lots, mailed } = await startMailing((_key, _lot, { update }) =>
      update((lot) => withAlarms({ ...lot, price: 'mailed' }, { mail: undefined })),
    )
    await net.run(lots.update('k', edit(2)))
    await net.advance(20_000)
    expect([mailed, scene.row('k')?.alarms]).toEqual([[1], null])
  })

  it('is overdue only if no handler makes progress', async () => {
    const { lots } = await startMailing(removeMail)
    for (let second = 0; second < 90; second++) {
      await net.run(lots.update('k', edit(second)))
      await net.run(lots.update('unhandled', (lot = {}) => withAlarms(lot, { unknown: 0 })))
      await net.advance(1_000)
    }
    expect(scene.faultLines()).toEqual([expect.stringMatching(/^alarm-overdue: .*unknown/)])
  })
})

describe('a handler removes its alarm', () => {
  it('after an update that has not set the alarm', async () => {
    const { lots, mailed } = await startMailing(removeMail)
    await net.run(lots.update('k', (lot) => ({ ...lot, price: 2 })))
    await net.advance(20_000)
    expect([mailed, scene.row('k')?.alarms]).toEqual([[1], null])
  })

  it('after it has set that alarm itself', async () => {
    const server = await startMailing(async (key, lot, context) => {
      await server.lots.update(key, edit(2))
      await removeMail(key, lot, context)
    })
    await net.advance(20_000)
    expect([server.mailed, scene.row('k')?.alarms]).toEqual([[1], null])
  })

  it('whose row has the time 0, after an update that has copied that time', async () => {
    const mail = vi.fn<Handler>((...args) => net.sleep(WORK_MS).then(() => removeMail(...args)))
    const { lots } = await scene.startServer({ alarms: { mail } })
    scene.write('k', MAIL_DUE)
    await net.until(() => mail.mock.calls.length === 1)
    await net.run(lots.update('k', (lot) => ({ ...lot, price: 2 })))
    await net.advance(20_000)
    expect([mail.mock.calls.length, scene.row('k')?.alarms]).toEqual([1, null])
  })
})

it('work that outlives a handler can remove a later alarm', async () => {
  const server = await startMailing(async (key, lot, context) => {
    await removeMail(key, lot, context)
    void net
      .sleep(5_000)
      .then(() => server.lots.update(key, (current = {}) => withAlarms(current, { mail: undefined })))
  })
  await net.advance(WORK_MS + 1_000)
  await net.run(server.lots.update('k', edit(2, server.node.clock.wallTime() + 10_000)))
  await net.advance(20_000)
  expect([server.mailed, scene.row('k')?.alarms]).toEqual([[1], null])
})
