/** Checked by `tsc --noEmit`: the parameters that keep errors short do not affect programs that are correct. */
import { expectTypeOf } from 'vitest'
import {
  type Contract,
  type ContractEvent,
  type DeliveryHandler,
  defineService,
  type EventHandlers,
  event,
  method,
  type ProvideOptions,
  type PublishOptions,
  type Receipt,
  type Registration,
  type ServiceImpl,
  type ShoalNode,
  type SubscribeOptions,
  type Subscription,
} from '../../src/index.ts'

type Order = { id: string }
const version = '1.0.0'
const Orders = defineService('orders', { version }, { get: method<[], 1>(), a: method(), placed: event<Order>() })
const Users = defineService('users', { version }, { get: method<[], 1>(), b: method() })
const { placed } = Orders.events
declare const node: ShoalNode
declare const order: Order
declare const either: boolean
// biome-ignore lint/suspicious/noExplicitAny: untyped arguments must select the same overloads
declare const untyped: any

// Derived types
expectTypeOf<Parameters<ShoalNode['provide']>>().toEqualTypeOf<
  [Contract, ServiceImpl<Contract>, (ProvideOptions | undefined)?]
>()
expectTypeOf<Parameters<ShoalNode['subscribe']>>().toEqualTypeOf<
  [string | ContractEvent, DeliveryHandler, (SubscribeOptions | undefined)?]
>()
expectTypeOf<Parameters<ShoalNode['publish']>[0]>().toEqualTypeOf<string>()
expectTypeOf<Parameters<ShoalNode['publish']>['length']>().toEqualTypeOf<1 | 2 | 3>()
expectTypeOf<ReturnType<ShoalNode['publish']>>().toEqualTypeOf<Promise<number>>()
expectTypeOf<Parameters<typeof node.publish<Order>>[1]>().toEqualTypeOf<Order>()
expectTypeOf<Parameters<typeof node.provide<typeof Users>>['length']>().toEqualTypeOf<2 | 3>()
void ((...args: Parameters<ShoalNode['publish']>) => node.publish(...args))
void ((...args: Parameters<ShoalNode['provide']>) => node.provide(...args))
void ((...args: Parameters<ShoalNode['subscribe']>) => node.subscribe(...args))
void node.publish.call(node, 'a', 1)

// Explicit type arguments
expectTypeOf(node.publish<Order>(placed, order, { receipt: true })).toEqualTypeOf<Promise<Receipt>>()
expectTypeOf(node.publish<Order>(placed, order, {})).toEqualTypeOf<Promise<number>>()
void node.subscribe<Order>('a', (data) => expectTypeOf(data).toEqualTypeOf<Order>())
void node.subscribe<typeof Orders>(Orders, { placed: (data) => expectTypeOf(data).toEqualTypeOf<Order>() })

// Unions, `any` and `never`
void node.provide(either ? Orders : Users, { get: () => 1 as const })
void node.provide(either ? Orders : 'orders', {})
void node.subscribe(either ? placed : 'a', (data) => expectTypeOf(data).toEqualTypeOf<Order>())
void node.publish(placed, order, either ? { timeout: 1 } : undefined)
void [node.provide(untyped, untyped), node.subscribe(untyped, untyped), node.subscribe(untyped, () => {})]
void [node.provide(untyped as never, {}), node.subscribe(untyped as never, () => {})]
expectTypeOf(node.publish(untyped, untyped, untyped)).toEqualTypeOf<Promise<Receipt>>()
expectTypeOf(node.publish(placed, order, untyped as never)).toEqualTypeOf<Promise<Receipt>>()
expectTypeOf(node.publish(placed, untyped, { receipt: true })).toEqualTypeOf<Promise<Receipt>>()
expectTypeOf(node.publish(placed, order, { receipt: untyped })).toEqualTypeOf<Promise<Receipt>>()

// Generic wrappers
void (<C extends Contract>(contract: C, handlers: EventHandlers<C>) => node.subscribe(contract, handlers))
void (<C extends typeof Users>(contract: C, impl: ServiceImpl<C>) => node.provide(contract, impl))
void (<S extends string | Contract>(name: S, impl: S extends Contract ? ServiceImpl<S> : object) =>
  node.provide(name, impl))
void (<Data>(to: ContractEvent<unknown, Data>, handler: DeliveryHandler<Data>) => node.subscribe(to, handler))
void (<Data>(to: ContractEvent<Data>, data: Data): Promise<number> => node.publish(to, data))
void (<E extends ContractEvent<Order>>(to: E) => [node.publish(to, order), node.subscribe(to, ({ id }) => id)])
void (<Name extends string>(name: Name) => [node.publish(name), node.publish(name, 1), node.subscribe(name, () => {})])
void (<O extends PublishOptions>(options: O): Promise<number> => node.publish(placed, order, options))
void (<O extends { receipt: true }>(options: O): Promise<Receipt> => node.publish(placed, order, options))
void (<O extends { receipt: true }>(options: O): Promise<Receipt> => node.publish('a', order, options))

// Mocks, and narrower interfaces that a node satisfies
void ({
  provide: async (_name: string, _impl: object) => ({}) as Registration,
  subscribe: async (_event: unknown) => ({}) as Subscription,
  publish: async (_event: string | ContractEvent, _data?: unknown) => untyped,
} satisfies Partial<ShoalNode>)
void (node satisfies {
  provide: (name: string, impl: object) => Promise<unknown>
  subscribe: (name: string, handler: (order: Order) => void) => Promise<unknown>
  publish: (name: string, order: Order) => Promise<number>
})
