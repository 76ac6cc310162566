/** `withAlarms` changes only the alarms that it names, and refuses times that are not timestamps. */
import { expect, it, vi } from 'vitest'
import { z } from 'zod'
import { keyedState, memoryStore, withAlarms } from '../../../../src/keyed/index.ts'
import { KeyedScene, Lists } from '../../../support/add-ons/keyed-scene.ts'

const SOON = Date.UTC(2029, 0)
const LATER = Date.UTC(2030, 0)

vi.resetModules()
const secondCopy = await import('../../../../src/keyed/alarms/alarms.ts')

function assignAfterwards(): object {
  const game = withAlarms<{ $alarms?: Record<string, number> }>({}, { expire: undefined })
  Object.assign(game.$alarms ?? {}, { turn: SOON })
  return game
}

it.each<[string, () => object, object]>([
  ['sets an alarm', () => withAlarms({}, { turn: LATER }), { mail: SOON, expire: LATER, turn: LATER }],
  ['removes an alarm', () => withAlarms({}, { expire: undefined }), { mail: SOON }],
  [
    'is nested',
    () => withAlarms({ ...withAlarms({}, { expire: undefined }) }, { turn: SOON }),
    { mail: SOON, turn: SOON },
  ],
  ['comes from a second copy of shoal', () => secondCopy.withAlarms({}, { expire: undefined }), { mail: SOON }],
  ['is followed by an assignment to $alarms', assignAfterwards, { mail: SOON, turn: SOON }],
  ['starts from empty $alarms', () => withAlarms<object>({ $alarms: {} }, { turn: SOON }), { turn: SOON }],
])('withAlarms on a new object removes only what the change asks for if it %s', async (_what, change, $alarms) => {
  const { net } = new KeyedScene()
  const games = keyedState<object>(await net.node(), Lists, { store: memoryStore() })
  await games.update('a', () => withAlarms({}, { mail: SOON, expire: LATER }))
  expect(await games.update('a', change)).toEqual({ $alarms })
})

it.each([
  ['a duration', 365 * 86_400_000],
  ['a time in seconds', LATER / 1_000],
])('withAlarms refuses %s, which would be due at once', (_what, expire) => {
  expect(() => withAlarms({}, { expire })).toThrow('node.clock.wallTime() + delay')
})

interface Order {
  readonly isPaid: boolean
  readonly $alarms?: { cancel?: number; ship?: number }
}

const OrderSchema = z.object({ isPaid: z.boolean() })
const TransformingSchema = z.object({ isPaid: z.stringbool(), $alarms: z.record(z.string(), z.number()) })
const UNPAID: Order = { isPaid: false, $alarms: { cancel: LATER } }
const paid = (order: Order | undefined): Order =>
  withAlarms<Order>({ ...order, isPaid: true }, { cancel: undefined, ship: SOON })

async function unpaidOrder() {
  const { net } = new KeyedScene()
  const orders = keyedState<Order>(await net.node(), Lists, { store: memoryStore() })
  await orders.update('a', () => UNPAID)
  return orders
}

it.each<[string, (order: Order | undefined) => Order]>([
  ['a schema that drops the edits', (order) => OrderSchema.parse(paid(order))],
  [
    'a deep copy that drops the earlier alarms',
    () => structuredClone(withAlarms<Order>({ isPaid: true }, { ship: SOON })),
  ],
  [
    'a schema that copies $alarms and transforms another field',
    () => TransformingSchema.parse(withAlarms({ isPaid: 'yes' }, { ship: SOON })),
  ],
])('an update is refused if the result of withAlarms passes through %s', async (_what, change) => {
  const orders = await unpaidOrder()
  await expect(orders.update('a', change)).rejects.toThrow('call withAlarms last')
  expect(await orders.get('a', { maxAge: 0 })).toEqual(UNPAID)
})

it.each<[string, (order: Order | undefined) => Order, Order]>([
  ['a deep copy with all alarms', (order) => structuredClone(paid(order)), { isPaid: true, $alarms: { ship: SOON } }],
  ['its argument', (order = UNPAID) => paid(order) && order, UNPAID],
  ['another state', (order) => paid(order) && { isPaid: false }, UNPAID],
  [
    'another state without alarms',
    () => withAlarms<Order>({ isPaid: true }, { ship: SOON }) && { isPaid: false, $alarms: {} },
    { isPaid: false, $alarms: {} },
  ],
  [
    'a transformed copy with all alarms',
    (order) => TransformingSchema.parse(withAlarms({ ...order, isPaid: 'yes' }, { ship: SOON })),
    { isPaid: true, $alarms: { cancel: LATER, ship: SOON } },
  ],
  ['a copy that has lost nothing', () => OrderSchema.parse(withAlarms(UNPAID, { cancel: LATER })), UNPAID],
])('a change may call withAlarms and then return %s', async (_what, change, expected) => {
  const orders = await unpaidOrder()
  expect(await orders.update('a', change)).toEqual(expected)
})
