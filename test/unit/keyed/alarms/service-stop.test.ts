/** How `stop` and `deactivate` of a service treat its running alarms. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import type { ProvideOptions } from '../../../../src/index.ts'
import { memoryStore } from '../../../../src/keyed/index.ts'
import type { AttemptStore } from '../../../../src/keyed/stores/store.ts'
import {
  fail,
  type Handler,
  hang,
  KeyedStoreScene,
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
const hasAlarm = (key: string): boolean => scene.row(key)?.alarms !== null

/** Returns while the alarm of `first` is running, and the alarm of `second` waits for its slot. */
async function startMailing(mail: Handler, options: ProvideOptions = {}) {
  const { node, lots } = await scene.startNode({ alarms: { mail }, alarmConcurrency: 1 })
  const registration = await node.provide(Lots, {}, options)
  for (const key of ['first', 'second']) await net.run(lots.update(key, () => MAIL_DUE))
  await net.advance(100)
  return { node, registration }
}

async function timeOf(work: Promise<unknown>): Promise<number> {
  const startedAt = net.now()
  await net.run(work)
  return net.now() - startedAt
}

describe.each(['stop', 'deactivate'] as const)('%s', (command) => {
  it('runs the stop hook after the running alarm, and starts no other alarm', async () => {
    const stop = vi.fn(() => ['first', 'second'].map(hasAlarm))
    const { registration } = await startMailing(slowMail, { stop })
    await net.run(registration[command]())
    expect(stop).toHaveReturnedWith([false, true])
  })

  it('waits for the running alarm of a service without a stop hook', async () => {
    const { registration } = await startMailing(slowMail)
    await net.run(registration[command]())
    expect(hasAlarm('first')).toBe(false)
  })

  it('waits for a hanging alarm until its timeout', async () => {
    const { registration } = await startMailing(hang)
    expect(await timeOf(registration[command]({ timeout: 1_000 }))).toBeCloseTo(1_000, -2)
  })
})

it('stop waits only for the alarms of its own service, and pause waits for none', async () => {
  const { node, registration } = await startMailing(slowMail)
  await net.run((await node.provide('other', {}, { stop() {} })).stop())
  await net.run(registration.pause())
  expect(hasAlarm('first')).toBe(true)
})

it('close ends the wait of a stop, whose hook then runs once', async () => {
  const stop = vi.fn()
  const { node, registration } = await startMailing(hang, { stop })
  const stopping = registration.stop({ timeout: 20_000 })
  await net.advance(1_000)
  expect(stop).not.toHaveBeenCalled()
  expect(await timeOf(Promise.all([node.close(), stopping]))).toBeLessThan(5_000)
  expect(stop).toHaveBeenCalledOnce()
})

it.each([
  ['succeeds', slowMail],
  ['fails', () => net.sleep(2_000).then(fail)],
])('the record of a late alarm that %s is removed before the stop hook closes the database', async (_, handler) => {
  const store = memoryStore({ trackAttempts: true }) as typeof scene.store & AttemptStore
  const recorded = new Set<string>()
  const recordAttempts: AttemptStore['recordAttempts'] = async (begun, ended, now) => {
    await net.sleep(100)
    for (const { key } of begun) recorded.add(key)
    for (const { key } of ended) recorded.delete(key)
    return store.recordAttempts(begun, ended, now)
  }
  scene = new KeyedStoreScene(Object.assign({ ...store }, { recordAttempts }))
  net = scene.net
  scene.write('late', MAIL_DUE)
  const stop = vi.fn(() => [...recorded])
  const { node } = await scene.startNode({ alarms: { mail: handler } })
  const registration = await node.provide(Lots, {}, { stop })
  await net.until(() => recorded.has('late'))
  await net.run(registration.stop())
  expect(stop).toHaveReturnedWith([])
})
