/** `JSON.rawJSON` looks like a plain object, but a copy of it has other JSON. */
import { expect, it } from 'vitest'
import { withAlarms } from '../../../../src/keyed/index.ts'
import { append, KeyedScene } from '../../../support/add-ons/keyed-scene.ts'
import { KeyedStoreScene, type Lot } from '../../../support/add-ons/keyed-store-scene.ts'

const DIGITS = '98765432109876543210'
const raw = (JSON as JSON & { rawJSON(text: string): Lot }).rawJSON(DIGITS)

it.each<[string, () => Lot, string]>([
  [
    'in a field',
    () => ({ price: [raw] }),
    'state.price.0 is a JSON.rawJSON, which would be loaded as another value; use',
  ],
  ['as the whole state', () => raw, 'state is a JSON.rawJSON'],
  ['with alarms', () => withAlarms(raw, { mail: 0 }), 'only a plain object can have alarms'],
])('an update refuses JSON.rawJSON %s, and saves nothing', async (_, change, message) => {
  const scene = new KeyedStoreScene()
  const { node, lots } = await scene.startServer()
  scene.write('k', { $alarms: { mail: node.clock.wallTime() + 60_000 } })
  await expect(scene.net.run(lots.update('k', change))).rejects.toThrow(message)
  expect(scene.row('k')?.version).toBe(1)
})

it('a state with load and save refuses JSON.rawJSON, and accepts an object with a field of that name', async () => {
  const scene = new KeyedScene()
  const { lists } = await scene.startServer()
  const lookalike = Object.freeze(Object.assign(Object.create(null), { rawJSON: DIGITS }))
  const updates = [raw, lookalike].map((item) => lists.update('k', append(item)))
  expect(await scene.outcomes(updates)).toEqual(['INVALID_ARGUMENT', 'ok'])
  expect(scene.rows.get('k')?.state).toEqual([{ rawJSON: DIGITS }])
})
