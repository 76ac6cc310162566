/**
 * Checked by `tsc --noEmit`: the types for publishers and subscribers, and that events do not appear among the methods.
 */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  defineService,
  event,
  method,
  type Receipt,
  type ServiceClient,
  type ServiceImpl,
  type ShoalNode,
} from '../../src/index.ts'

interface Order {
  readonly id: string
  readonly total: number
}

const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  {
    get: method<[id: string], Order | null>(),
    placed: event<Order>(),
    closed: event(),
    paid: event({ input: z.object({ id: z.string(), at: z.coerce.date<string>() }) }),
  },
)
expectTypeOf(event({ groups: ['mail'] })['~types']).toEqualTypeOf(event()['~types'])
expectTypeOf(event<Order>({ groups: ['mail'] })).toEqualTypeOf(event<Order>())
const Digits = z.string().transform(Number)
expectTypeOf(event({ input: Digits, groups: ['mail'] })['~types']).toEqualTypeOf(event({ input: Digits })['~types'])
declare const node: ShoalNode

expectTypeOf<keyof ServiceClient<typeof Orders>>().toEqualTypeOf<'get'>()
expectTypeOf<keyof ServiceImpl<typeof Orders>>().toEqualTypeOf<'get'>()
expectTypeOf<keyof typeof Orders.events>().toEqualTypeOf<'placed' | 'closed' | 'paid'>()
void node.provide(Orders, { get: () => null })

expectTypeOf(node.publish(Orders.events.placed, { id: '1', total: 5 })).toEqualTypeOf<Promise<number>>()
void node.publish(Orders.events.closed)
void node.publish(Orders.events.paid, { id: '1', at: '2030-01-01' }, { localFirst: false })
// @ts-expect-error total is missing
void node.publish(Orders.events.placed, { id: '1' })
// @ts-expect-error the event data is missing
void node.publish(Orders.events.placed)
// @ts-expect-error a method is not an event
void node.publish(Orders.methods.get, ['1'])

void node.subscribe(Orders.events.placed, (order, name) => {
  expectTypeOf(order).toEqualTypeOf<Order>()
  expectTypeOf(name).toBeString()
})
void node.subscribe(Orders.events.paid, ({ at }) => expectTypeOf(at).toEqualTypeOf<Date>(), { group: 'mail' })
// @ts-expect-error an order is not a string
void node.subscribe(Orders.events.placed, (order: string) => order)

void node.publish('orders.placed')
void node.publish('orders.placed', { id: '1' })
void node.subscribe('orders.*', (data) => expectTypeOf(data).toBeUnknown())
void node.subscribe('orders.*', async (order: Order) => order.total)
// @ts-expect-error no such option
void node.subscribe('orders.*', () => {}, { queue: 'mail' })

const handlers = { placed: async (order: Order) => order.total, paid: ({ at }: { at: Date }) => at }
void node.subscribe(Orders, handlers, { group: 'mail', retries: 3 })
void node.subscribe(Orders, {
  placed: ({ total }, name, { id, retry }) => {
    expectTypeOf([total, retry]).toEqualTypeOf<number[]>()
    expectTypeOf([id, name]).toEqualTypeOf<string[]>()
  },
})
// @ts-expect-error there is no such event
void node.subscribe(Orders, { payed: () => {} })
// @ts-expect-error an order is not a string
void node.subscribe(Orders, { placed: (order: string) => order })

expectTypeOf(node.publish(Orders.events.placed, { id: '1', total: 5 }, { receipt: true })).toEqualTypeOf<
  Promise<Receipt>
>()
expectTypeOf(node.publish('orders.placed', 1, { receipt: true })).toEqualTypeOf<Promise<Receipt>>()
