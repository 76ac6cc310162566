/** Checked by `tsc --noEmit`: the types of results, items, events and errors describe what arrives. */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  type BreakingChanges,
  type Contract,
  defineService,
  event,
  type InputOf,
  isRpcError,
  method,
  type OutputOf,
  type Received,
  type ShoalNode,
  stream,
} from '../../src/index.ts'

declare class Amount {
  plus(other: number): Amount
  toJSON(): string
}
declare class Currency {
  readonly isCurrency: true
  toJSON(): string
}
declare module '../../src/index.ts' {
  interface RegisteredTypes {
    Currency: Currency
  }
}
declare class HttpError extends Error {
  status: number
  code: string
}
type Bill = { total: Amount }
type Text = { total: string }
type Tree = { at: Date; tags: ReadonlySet<bigint>; bytes: Uint8Array; children?: [Tree, Tree] }

expectTypeOf<Received<Tree>>().toEqualTypeOf<Tree>()
expectTypeOf<Received<{ currency: Currency }>>().toEqualTypeOf<{ currency: Currency }>()
expectTypeOf<Received<Map<string, Bill[]>>>().toExtend<Map<string, Text[]>>()
expectTypeOf<Received<string[] & { next: number }>>().toEqualTypeOf<string[]>()
expectTypeOf<Received<HttpError>>().toHaveProperty('code')
expectTypeOf<Received<HttpError>>().not.toHaveProperty('status')

declare const node: ShoalNode
declare const bill: Bill
const info = { version: '1.0.0' }
const Checked = z.object({ total: z.custom<Amount>() })
const Bills = defineService(
  'bills',
  { ...info, errors: { UNPAID: Checked } },
  {
    save: method<[bill: Bill], Bill>(),
    checked: method({ output: Checked }),
    list: stream<[], Bill>(),
    saved: event<Bill>(),
  },
)
const bills = node.stub(Bills)

expectTypeOf(await bills.save(bill)).toExtend<Text>()
expectTypeOf(await bills.checked()).toExtend<Text>()
expectTypeOf(bills.list()).toExtend<AsyncIterable<Text>>()
expectTypeOf(await node.callCb(Bills, 'save', [bill])).toExtend<Text>()
expectTypeOf(node.streamCb(Bills, 'list', [])).toExtend<AsyncIterable<Text>>()
expectTypeOf(await node.stub<{ get(): Bill }>('bills').get()).toExtend<Text>()
for (const one of await node.stub(Bills, { all: true }).checked()) if (one.ok) expectTypeOf(one.value).toExtend<Text>()
for (const one of await node.callCbAll(Bills, 'checked', [])) if (one.ok) expectTypeOf(one.value).toExtend<Text>()
await node.publish(Bills.events.saved, bill)
await node.subscribe(Bills.events.saved, (data) => void expectTypeOf(data).toExtend<Text>())

// A handler throws the class, and its caller reads the text.
declare const error: unknown
Bills.errors.UNPAID(bill)
if (isRpcError(error, Bills.errors.UNPAID)) expectTypeOf(error.remote.data).toExtend<Text>()
expectTypeOf(Bills).toExtend<Contract>()

// `InputOf` and `OutputOf` describe a handler.
expectTypeOf<OutputOf<typeof Bills, 'save'>>().toEqualTypeOf<Bill>()
await node.provide(Bills, {
  save: (_given: InputOf<typeof Bills, 'save'>): OutputOf<typeof Bills, 'save'> => bill,
  checked: (): OutputOf<typeof Bills, 'checked'> => bill,
  async *list(): AsyncGenerator<OutputOf<typeof Bills, 'list'>> {
    yield bill
  },
})

// A handler receives text, and can pass on what it has received.
await node.provide(Bills, {
  save(given) {
    expectTypeOf(given).toExtend<Text>()
    return bills.save(given)
  },
  checked: () => bill,
  list: () => bills.list(),
})

// A class and its text are the same on the wire.
const contractOf = <Value>() =>
  defineService(
    'bills',
    { ...info, errors: { UNPAID: z.custom<Value>() } },
    { save: method<[Value], Value>(), list: stream<[], Value>(), saved: event<Value>() },
  )
type Changes<Old, New> = BreakingChanges<ReturnType<typeof contractOf<Old>>, ReturnType<typeof contractOf<New>>>
expectTypeOf<Changes<Bill, Bill>>().toBeNever()
expectTypeOf<Changes<Bill, Text>>().toBeNever()
expectTypeOf<Changes<Text, Bill>>().toBeNever()
expectTypeOf<Changes<Bill, { total: number }>>().toEqualTypeOf<
  | 'save: arguments[0].total no longer accepts a string'
  | 'save: result.total can now be a number'
  | 'list: item.total can now be a number'
  | 'event saved: data.total can now be a number'
  | 'error UNPAID: data.total can now be a number'
>()
