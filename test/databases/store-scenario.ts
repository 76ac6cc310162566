/** The scenario that each store of `shoal/keyed` runs on its real database. */
import { expect, onTestFinished } from 'vitest'
import { createNode, defineService, method, type ShoalNode } from '../../src/index.ts'
import { type KeyedStore, keyedState, withAlarms } from '../../src/keyed/index.ts'

interface Lot {
  readonly closings: number
  readonly $alarms: { close?: number }
}

const DAY_MS = 86_400_000
const Lots = defineService(
  'lots',
  { version: '1.0.0', versions: 'major' },
  { visit: method<[id: string], void>({ key: (id) => id }) },
)

export async function startNode(): Promise<ShoalNode> {
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
  onTestFinished(() => node.close())
  return node
}

/** One node sets alarms and closes. Another node must find them in the store, and then deletes a key. */
export async function expectAlarmsAndDeletion(store: Required<KeyedStore>): Promise<void> {
  const dueKeys = ['', 'lamp', 'LAMP', 'lamp ', 'lämp 😀', 'é'.repeat(512)]
  const first = await startNode()
  const before = keyedState<Lot>(first, Lots, { store, timeout: 60_000, alarms: { close() {} } })
  const open = (key: string, close: number) => before.update(key, () => ({ closings: 0, $alarms: { close } }))
  for (const key of dueKeys) await open(key, Date.now())
  await open('later', Date.now() + DAY_MS)
  await first.close()

  const second = await startNode()
  const close = (lot: Lot): Lot => withAlarms({ ...lot, closings: lot.closings + 1 }, { close: undefined })
  const lots = keyedState<Lot>(second, Lots, {
    store,
    timeout: 60_000,
    alarms: { close: (_id, _lot, { update }) => update(close) },
  })
  await second.provide(Lots, { visit() {} })
  await expect.poll(() => store.due(Date.now(), 1, undefined), { timeout: 60_000 }).toEqual([])
  for (const key of dueKeys) expect(await lots.get(key, { maxAge: 0 })).toMatchObject({ closings: 1 })
  expect(await lots.get('later')).toMatchObject({ closings: 0 })

  expect(await lots.delete('later')).toBe(true)
  expect(await store.due(Date.now() + 2 * DAY_MS, 1, undefined)).toEqual([])
  expect(await store.purge(Date.now())).toBe(0)
  expect(await store.load('later')).toMatchObject({ json: null, version: 2 })
  expect(await store.purge(Date.now() + 2 * DAY_MS)).toBe(1)
  expect(await store.load('later')).toBeUndefined()
  await lots.update('later', () => ({ closings: 0, $alarms: {} }))
  expect(await store.load('later')).toMatchObject({ version: 1 })
}
