/** Checked by `tsc --noEmit`: a name that nearly equals a name of the contract is refused, and other names are accepted. */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  type Contract,
  type ContractEvent,
  defineService,
  event,
  type HttpOptions,
  type Method,
  type MethodOptions,
  method,
  type PublishOptions,
  type Receipt,
  type ShoalNode,
  type SubscribeOptions,
  stream,
} from '../../src/index.ts'

declare const node: ShoalNode
declare const text: string
const input = z.object({ id: z.string() })
const output = z.object({ sequence: z.int() })
const info = { version: '1.0.0', errors: { FULL: z.object({}), CANCELED: z.object({}), STEP_1: z.object({}) } }
const route = 'POST /seats'

// @ts-expect-error a character is missing
defineService('seats', info, { book: method({ input, http: { route, errors: { FUL: 409 } } }) })
// @ts-expect-error a character is added, beside a correct code
defineService('seats', info, { book: method({ input, http: { route, errors: { STEP_1: 400, FULLL: 409 } } }) })
// @ts-expect-error on an upload
defineService('seats', info, { book: method({ input, upload: true, http: { route, errors: { FUL: 409 } } }) })
// @ts-expect-error on a method without schemas
defineService('seats', info, { book: method({ http: { route, errors: { FUL: 409 } } }) })
// @ts-expect-error the case differs, on a stream
defineService('seats', info, { book: stream({ input, http: { route, errors: { Full: 409 } } }) })
// @ts-expect-error on a stream without schemas
defineService('seats', info, { book: stream({ http: { route, errors: { FUL: 409 } } }) })
// @ts-expect-error on a streaming upload
defineService('seats', info, { book: stream({ input, upload: true, http: { route, errors: { FUL: 409 } } }) })
const misspelt = method({ input, key: ({ id }) => id, http: { route, errors: { FUL: 409 } } })
// @ts-expect-error beside other entries, whose codes are any strings
defineService('seats', info, { misspelt, count: method<[], number>(), freed: event() })
// @ts-expect-error the items have no such field
defineService('seats', info, { watch: stream({ output, http: { route, eventId: 'sequenc' } }) })

const anyRoute: HttpOptions = { route, errors: { FUL: 409 } }
const Seats = defineService('seats', info, {
  // A handler can also throw an error of its own, of another contract or of shoal.
  book: method({ input, http: { route, errors: { FULL: 409, ENOENT: 404, CANCELLED: 499, STEP_2: 400 } } }),
  either: method({ input, http: { route, errors: text ? { FULL: 409 } : { GONE: 410 } } }),
  widened: method({ input, http: anyRoute }),
  watch: stream({ output, http: { route, eventId: 'sequence' } }),
  unlisted: stream({ output, http: { route, eventId: 'cursor' } }),
  booked: event({ input, groups: ['mailer', 'billing'] }),
  closed: event({ groups: ['mailer'] }),
  opened: event({ input }),
})
defineService('seats', { version: '1.0.0' }, { misspelt })
for (const define of [method, stream]) define({ timeout: 1 })
expectTypeOf(Seats).toExtend<Contract>()
expectTypeOf(Seats.methods.book).toExtend<Method<[{ id: string }], void>>()
expectTypeOf(Seats.events.booked).toExtend<ContractEvent<{ id: string }>>()

const { booked, closed, opened } = Seats.events
const seat = { id: '1' }
// @ts-expect-error the contract lists mailer
void node.publish(booked, seat, { handled: ['mailr'] })
// @ts-expect-error beside a correct group, and with a receipt
void node.publish(booked, seat, { handled: ['mailer', 'biling'], receipt: true })
// @ts-expect-error for an event without data
void node.publish(closed, undefined, { handled: ['Mailer'] })
// @ts-expect-error the events would wait for mailer, and become dead letters
void node.subscribe(booked, () => {}, { group: 'mailr' })
// @ts-expect-error the same for a whole contract
void node.subscribe(Seats, { booked() {} }, { group: 'mailr' })

expectTypeOf(node.publish(booked, seat, { handled: ['mailer', 'billing'] })).toEqualTypeOf<Promise<number>>()
expectTypeOf(node.publish(booked, seat, { handled: ['mailer'], receipt: true })).toEqualTypeOf<Promise<Receipt>>()
void node.publish(booked, seat, { handled: ['audit', 'mailer2'] })
void node.publish(booked, seat, { handled: [text, `mail${text}`] })
void node.publish(booked, seat, { handled: true })
void node.publish(opened, seat, { handled: ['mailr'] })
void node.publish(text ? booked : opened, seat, { handled: ['mailer'] })
void node.subscribe(booked, ({ id }) => id, { group: 'mailer' })
void node.subscribe(booked, ({ id }) => id, { group: 'audit' })
void node.subscribe(Seats, { booked: ({ id }) => id }, { group: 'billing' })

declare enum Group {
  Europe = 'billing-eu',
}
const { paid, refunded } = defineService('orders', info, {
  paid: event({ input, groups: [Group.Europe, 'shard-a'] }),
  refunded: event({ input, groups: ['ledger'] }),
}).events
void node.publish(paid, seat, { handled: ['billing-eu', Group.Europe, 'billing-us', 'shard-b'] })
// The groups of an event do not decide what it is assignable to.
const sameData = [paid]
sameData.push(refunded)
void new Map([
  ['paid', paid],
  ['refunded', refunded],
])
void paid.groups?.includes(text)

export function defineGeneric<Table extends Contract['methods'], Errors extends Record<string, z.ZodType>>(
  methods: Table,
  errors: Errors,
): Contract {
  return defineService('generic', { version: '1.0.0', errors }, methods)
}

export function defineWithCode<Code extends string, Options extends MethodOptions>(
  name: Code,
  errors: Record<Code, number>,
  options: Options,
): Promise<{ sequence: number }> {
  const Generic = defineService('generic', info, {
    book: method({ input, output, http: { route, errors } }),
    other: method({ ...options, input }),
    watch: stream({ output, http: { route, eventId: name } }),
    booked: event({ input, groups: [name] }),
  })
  void node.stub(Generic).other
  void node.stub(Generic).watch()
  void node.publish(Generic.events.booked, seat, { handled: [name] })
  return node.stub(Generic).book(seat)
}

export async function relay<Data, Group extends string, Options extends PublishOptions & SubscribeOptions>(
  generic: ContractEvent<Data, Data, Group>,
  data: Data,
  group: Group,
  options: Options,
): Promise<void> {
  await node.publish(generic, data, { handled: [group] })
  await node.publish(generic, data, { handled: ['mailer'] })
  await node.publish(booked, seat, { handled: [group] })
  await node.publish(booked, seat, options)
  await node.subscribe(generic, () => {}, { group })
  await node.subscribe(booked, () => {}, options)
}

export function subscribeToNothing<C extends Contract>(contract: C): Promise<unknown> {
  return node.subscribe(contract, {}, { group: 'mailer' })
}
