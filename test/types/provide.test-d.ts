/** Checked by `tsc --noEmit`: what `provide` accepts with a contract and with a service name. */
import {
  type Contract,
  defineService,
  method,
  type Registration,
  type ServiceImpl,
  type ShoalNode,
} from '../../src/index.ts'

declare const node: ShoalNode
const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  {
    place: method<[id: string], { ok: true; by: string }>(),
    state: method<[], 'open' | 'closed'>(),
  },
)

// Literals keep their types in functions of every form.
void node.provide(Orders, { place: (id) => ({ ok: true, by: id }), state: () => 'open' })
void node.provide(Orders, {
  place: async () => {
    return { ok: true, by: '' }
  },
  state: async () => 'closed' as const,
})
void node.provide('orders', { place: (id: string) => id })
void node.provide<typeof Orders>(Orders, { place: (id) => ({ ok: true, by: id }), state: () => 'open' })

declare const any: Contract
void node.provide(any, {})

/** A user-defined wrapper that works with any contract. */
export function provideAny<C extends Contract>(contract: C, impl: ServiceImpl<C>): Promise<Registration> {
  return node.provide(contract, impl)
}

// @ts-expect-error a method is missing
void node.provide(Orders, { state: () => 'open' })
// @ts-expect-error the result has another type
void node.provide(Orders, { place: () => ({ ok: true, by: 5 }), state: () => 'open' })
// @ts-expect-error not an object
void node.provide('orders', 5)
