/** `withAlarms` changes only the alarms that it names, and refuses times that are not timestamps. */
import { expect, it, vi } from 'vitest'
import { keyedState, memoryStore, withAlarms } from '../../../../src/keyed/index.js'
import { KeyedScene, Lists } from '../../../support/add-ons/keyed-scene.js'

const LATER = Date.UTC(2030, 0)

vi.resetModules()
const secondCopy = await import('../../../../src/keyed/alarms/alarms.js')

function assignAfterwards(): object {
  const game = withAlarms<{ $alarms?: Record<string, number> }>({}, { expire: undefined })
  Object.assign(game.$alarms ?? {}, { turn: 0 })
  return game
}

it.each<[string, () => object, object]>([
  ['sets an alarm', () => withAlarms({}, { turn: LATER }), { mail: 0, expire: LATER, turn: LATER }],
  ['removes an alarm', () => withAlarms({}, { expire: undefined }), { mail: 0 }],
  ['is nested', () => withAlarms({ ...withAlarms({}, { expire: undefined }) }, { turn: 0 }), { mail: 0, turn: 0 }],
  ['comes from a second copy of shoal', () => secondCopy.withAlarms({}, { expire: undefined }), { mail: 0 }],
  ['is followed by an assignment to $alarms', assignAfterwards, { mail: 0, turn: 0 }],
  ['starts from empty $alarms', () => withAlarms<object>({ $alarms: {} }, { turn: 0 }), { turn: 0 }],
])('withAlarms on a new object removes only what the change asks for if it %s', async (_what, change, $alarms) => {
  const { net } = new KeyedScene()
  const games = keyedState<object>(await net.node(), Lists, { store: memoryStore() })
  await games.update('a', () => withAlarms({}, { mail: 0, expire: LATER }))
  expect(await games.update('a', change)).toEqual({ $alarms })
})

it.each([
  ['a duration', 365 * 86_400_000],
  ['a time in seconds', LATER / 1_000],
])('withAlarms refuses %s, which would be due at once', (_what, expire) => {
  expect(() => withAlarms({}, { expire })).toThrow('node.clock.wallTime() + delay')
})
