/** `BreakingChanges` gives the exact messages for each breaking change of a contract, and none for a safe change. */
import { expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import {
  type BreakingChanges,
  type Contract,
  type DefinedContract,
  defineService,
  type EventDefinition,
  event,
  type Method,
  method,
  type Stream,
  stream,
} from '../../src/index.ts'

type AnyEntry = Method | Stream | EventDefinition
type With<M extends AnyEntry> = Extract<DefinedContract<{ m: M }, Record<never, never>>, Contract>
type Entry<Old extends AnyEntry, New extends AnyEntry> = BreakingChanges<With<Old>, With<New>>
type Args<Old extends unknown[], New extends unknown[]> = Entry<Method<Old, void>, Method<New, void>>
type Result<Old, New> = Entry<Method<[], Old>, Method<[], New>>
declare function entry<Old extends AnyEntry, New extends AnyEntry>(released: Old, changed: New): [Entry<Old, New>]

type Card = { kind: 'card'; number: string }
type Bank = { kind: 'bank'; iban: string }
type Tree<T> = { value: T; children: Tree<T>[] }
type Json<T> = T | Json<T>[] | { [key: string]: Json<T> }
type Deep<T> = { a: { b: { c: { d: { e: { f: T } } } } } }
type User<T> = { value: T; manager?: User<T>; teams: Team<T>[]; tasks: Task<T>[] }
type Team<T> = { lead: User<T>; members: User<T>[]; parent: Team<T> | null; tasks: Task<T>[] }
type Task<T> = { owner: User<T>; team: Team<T>; blockers: Task<T>[] }

it('judges safe changes of arguments', () => {
  expectTypeOf<Args<[string], [string, number?]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string], [string?]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[id: string], [key: string | number]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string], [string, ...number[]]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string, string], string[]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[{ a: 1 }], [{ a: 1; b?: 2 }]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<['a'], ['a' | 'b']>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[{ a: 1 }], [unknown]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string[]], [readonly string[]]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[Card], [Card | Bank]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[Card | Bank], [(Card & { cvc?: string }) | Bank]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[{ kind: 'a' | 'b' }], [{ kind: 'a' } | { kind: 'b' }]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[{ a: 1 } | { b: 1 }], [{ a: 1; c?: 1 } | { b: 1 }]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[{ a: string }], [Record<string, string>]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string & { brand: 'old' }], [string & { brand: 'new' }]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[number & { brand: 'old' }], [number & { brand: 'new' }]>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[Json<string>], [Json<string | number>]>>().toEqualTypeOf<never>()
})

it('judges breaking changes of arguments', () => {
  expectTypeOf<Args<[string], [string, number]>>().toEqualTypeOf<'m: arguments[1] is new and required'>()
  expectTypeOf<Args<[string, number?], [string]>>().toEqualTypeOf<'m: arguments[1] was removed'>()
  expectTypeOf<Args<[string?], [string]>>().toEqualTypeOf<'m: arguments[0] is now required'>()
  expectTypeOf<Args<[string], [number]>>().toEqualTypeOf<'m: arguments[0] no longer accepts a string'>()
  expectTypeOf<Args<[{ a?: 1 }], [{ b?: 1 }]>>().toEqualTypeOf<'m: arguments[0].a was removed'>()
  expectTypeOf<Args<[{ a: 1 }], [{ b: 1 }]>>().toEqualTypeOf<
    'm: arguments[0].a was removed' | 'm: arguments[0].b is new and required'
  >()
  expectTypeOf<Args<[{ a?: 1 }], [{ a: 1 }]>>().toEqualTypeOf<'m: arguments[0].a is now required'>()
  expectTypeOf<Args<[{ a: 'x' | 'y' }], [{ a: 'x' }]>>().toEqualTypeOf<"m: arguments[0].a no longer accepts 'y'">()
  expectTypeOf<Args<[string | null], [string]>>().toEqualTypeOf<'m: arguments[0] no longer accepts null'>()
  expectTypeOf<
    Args<[Card | Bank], [Card | (Bank & { bic: string })]>
  >().toEqualTypeOf<'m: arguments[0].bic is new and required'>()
  expectTypeOf<Args<[unknown], [string]>>().toEqualTypeOf<'m: arguments[0] no longer accepts any value'>()
  expectTypeOf<Args<[1, ...string[]], [1]>>().toEqualTypeOf<'m: arguments[] was removed'>()
  expectTypeOf<
    Args<[AsyncIterable<{ a?: 1 }>], [AsyncIterable<{ b?: 1 }>]>
  >().toEqualTypeOf<'m: arguments[0][].a was removed'>()
})

it('judges safe changes of results', () => {
  expectTypeOf<Result<void, string>>().toEqualTypeOf<never>()
  expectTypeOf<Result<{ a: 1 }, { a: 1; b: 2 }>>().toEqualTypeOf<never>()
  expectTypeOf<Result<{ a?: 1 }, { a: 1 }>>().toEqualTypeOf<never>()
  expectTypeOf<Result<'a' | 'b', 'a'>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Card | null, Card>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Card | Bank, Card>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Uint8Array, Buffer>>().toEqualTypeOf<never>()
  expectTypeOf<Result<string[], [string, string]>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Map<string, { at: Date }>, Map<string, { at: Date; b: 1 }>>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Tree<{ a: 1 }>, Tree<{ a: 1; b: 1 }>>>().toEqualTypeOf<never>()
  expectTypeOf<Result<Deep<Deep<{ a: 1 }>>, Deep<Deep<{ a: 1; b: 1 }>>>>().toEqualTypeOf<never>()
  expectTypeOf<Result<User<{ a: 1 }>, User<{ a: 1; b: 1 }>>>().toEqualTypeOf<never>()
})

it('judges breaking changes of results', () => {
  expectTypeOf<
    Result<Card | (Bank & { a: 1 }), Card | (Bank & { a: 1 | 2 })>
  >().toEqualTypeOf<'m: result.a can now be 2'>()
  expectTypeOf<Result<{ a: 1; b?: 1 }, { a: 1 }>>().toEqualTypeOf<'m: result.b was removed'>()
  expectTypeOf<Result<string, void>>().toEqualTypeOf<'m: result was removed'>()
  expectTypeOf<Result<{ a: 1 }, { a?: 1 }>>().toEqualTypeOf<'m: result.a can now be undefined'>()
  expectTypeOf<Result<Card, Card | null>>().toEqualTypeOf<'m: result can now be null'>()
  expectTypeOf<Result<{ a: 'x' }, { a: 'x' | 'y' }>>().toEqualTypeOf<"m: result.a can now be 'y'">()
  expectTypeOf<Result<Date, string>>().toEqualTypeOf<'m: result can now be a string'>()
  expectTypeOf<Result<string, Date>>().toEqualTypeOf<'m: result can now be a Date'>()
  expectTypeOf<Result<number, bigint>>().toEqualTypeOf<'m: result can now be a bigint'>()
  expectTypeOf<Result<true, boolean>>().toEqualTypeOf<'m: result can now be false'>()
  expectTypeOf<Result<string[], Set<string>>>().toEqualTypeOf<'m: result can now be a Set'>()
  expectTypeOf<Result<Set<1>, Set<1 | 2>>>().toEqualTypeOf<'m: result[] can now be 2'>()
  expectTypeOf<Result<Map<string, 1>, Map<number, 1>>>().toEqualTypeOf<'m: result.keys() can now be a number'>()
  expectTypeOf<Result<Map<1, { a?: 1 }>, Map<1, { b?: 1 }>>>().toEqualTypeOf<'m: result[].a was removed'>()
  expectTypeOf<
    Result<Record<string, number>, Record<string, string>>
  >().toEqualTypeOf<'m: result[] can now be a string'>()
  expectTypeOf<Result<Record<string, 1>, Map<string, 1>>>().toEqualTypeOf<'m: result can now be a Map'>()
  expectTypeOf<Result<[1, 2], [1]>>().toEqualTypeOf<'m: result[1] was removed'>()
  expectTypeOf<
    Result<Card | Bank, Card | Bank | { kind: 'cash' }>
  >().toEqualTypeOf<'m: result can now be an object of another shape'>()
  expectTypeOf<Result<Card | Bank, Card | { kind: 'bank' }>>().toEqualTypeOf<'m: result.iban was removed'>()
  expectTypeOf<Result<Tree<{ a?: 1 }>, Tree<{ b?: 1 }>>>().toEqualTypeOf<'m: result.value.a was removed'>()
  expectTypeOf<Result<Deep<{ x?: 1 }>, Deep<{ y?: 1 }>>>().toEqualTypeOf<'m: result.a.b.c.d.e.f.x was removed'>()
  expectTypeOf<
    Result<Deep<Deep<1>>, Deep<Deep<2>>>
  >().toEqualTypeOf<'m: result.a.b.c.d.e.f.a.b.c can now be an object of another shape'>()
})

it('judges streams and events', () => {
  expectTypeOf<Entry<Stream<[], { a: 1 }>, Stream<[1?], { a: 1; b: 1 }>>>().toEqualTypeOf<never>()
  expectTypeOf<Entry<Stream<[], 1>, Stream<[], 2>>>().toEqualTypeOf<'m: item can now be 2'>()
  expectTypeOf<Entry<Stream<[], 1>, Stream<[1], 1>>>().toEqualTypeOf<'m: arguments[0] is new and required'>()
  expectTypeOf<Entry<Method<[], 1>, Stream<[], 1>>>().toEqualTypeOf<'m: is now a stream'>()
  expectTypeOf<Entry<Stream<[], 1>, Method<[], 1>>>().toEqualTypeOf<'m: is no longer a stream'>()
  expectTypeOf<Entry<Method, EventDefinition>>().toEqualTypeOf<'m was removed'>()
  expectTypeOf<Entry<EventDefinition, Method>>().toEqualTypeOf<'event m was removed'>()
  expectTypeOf<Entry<EventDefinition<{ a: 1 }>, EventDefinition<{ a: 1; b: 1 }>>>().toEqualTypeOf<never>()
  expectTypeOf<
    Entry<EventDefinition<{ a: 1 }>, EventDefinition<{ b: 1 }>>
  >().toEqualTypeOf<'event m: data.a was removed'>()
  expectTypeOf<Entry<EventDefinition<1>, EventDefinition<1 | 2>>>().toEqualTypeOf<'event m: data can now be 2'>()
})

it('compares the values on the network if a contract has schemas', () => {
  const Id = z.object({ id: z.string() })
  const Length = z.string().transform((text) => text.length)
  expectTypeOf(entry(method({ input: Id }), method({ input: Id.extend({ n: z.number().default(1) }) }))).toEqualTypeOf<
    [never]
  >()
  expectTypeOf(entry(method({ input: Id }), method({ input: Id.extend({ n: z.number() }) }))).toEqualTypeOf<
    ['m: arguments[0].n is new and required']
  >()
  expectTypeOf(entry(method({ input: z.string() }), method({ input: Length }))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(method({ input: z.object({}) }), method({ input: Id.partial() }))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(method({ output: z.object({}) }), method({ output: Id }))).toEqualTypeOf<[never]>()
  expectTypeOf(
    entry(method({ output: Id.loose() }), method({ output: Id.extend({ n: z.number() }).loose() })),
  ).toEqualTypeOf<[never]>()
  expectTypeOf(entry(method({ output: z.string() }), method({ output: Length }))).toEqualTypeOf<
    ['m: result can now be a number']
  >()
  expectTypeOf(entry(stream({ output: z.enum(['a']) }), stream({ output: z.enum(['a', 'b']) }))).toEqualTypeOf<
    ["m: item can now be 'b'"]
  >()
  expectTypeOf(entry(event({ input: z.number() }), event({ input: Length }))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(event({ input: Id }), event({ input: Id.partial() }))).toEqualTypeOf<
    ['event m: data.id can now be undefined']
  >()
})

it('reports a coerced or preprocessed field that becomes required, and no other change of such a field', () => {
  const takes = <Shape extends z.ZodRawShape>(shape: Shape) => method({ input: z.object({ query: z.object(shape) }) })
  const page = z.coerce.number()
  const [none, required, optional] = [takes({}), takes({ page }), takes({ page: page.default(1) })]
  type Added = ['m: arguments[0].query.page is new and required']
  type Required = ['m: arguments[0].query.page is now required']
  expectTypeOf(entry(none, required)).toEqualTypeOf<Added>()
  expectTypeOf(entry(none, takes({ page: z.preprocess(Number, z.number()) }))).toEqualTypeOf<Added>()
  expectTypeOf(entry(optional, required)).toEqualTypeOf<Required>()
  expectTypeOf(entry(takes({ page: z.number().optional() }), required)).toEqualTypeOf<Required>()

  expectTypeOf(entry(none, optional)).toEqualTypeOf<[never]>()
  expectTypeOf(entry(none, takes({ page: z.preprocess(Number, z.number().optional()) }))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(required, optional)).toEqualTypeOf<[never]>()
  expectTypeOf(entry(takes({ page: z.number() }), required)).toEqualTypeOf<[never]>()
  expectTypeOf(entry(required, takes({ page, size: page.optional() }))).toEqualTypeOf<[never]>()
  expectTypeOf<Result<{ a: 1 }, { a: 1; b: unknown }>>().toEqualTypeOf<never>()
  expectTypeOf<Args<[string], [string, unknown]>>().toEqualTypeOf<never>()
})

it('does not report an unchanged field whose schema supplies a missing value', () => {
  const page = z.coerce.number().catch(1)
  const before = method({ input: z.union([z.object({ page }), z.object({ id: z.string() })]) })
  const after = method({
    input: z.union([z.object({ page, size: z.number().optional() }), z.object({ id: z.string() })]),
  })
  expectTypeOf(entry(before, before)).toEqualTypeOf<[never]>()
  expectTypeOf(entry(before, after)).toEqualTypeOf<[never]>()
})

it('misses the changes that the guide lists', () => {
  const takes = <Input extends z.ZodType>(input: Input) => method({ input })
  const [number, date] = [z.object({ a: z.coerce.number() }), z.object({ a: z.coerce.date() })]
  expectTypeOf(entry(takes(number), takes(date))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(takes(z.coerce.number().optional()), takes(z.coerce.number()))).toEqualTypeOf<[never]>()
  expectTypeOf(entry(takes(z.looseObject({ a: z.string() })), takes(z.looseObject({})))).toEqualTypeOf<[never]>()
  const [one, two] = [z.enum(['a']).brand('State'), z.enum(['a', 'b']).brand('State')]
  expectTypeOf(entry(method({ output: one }), method({ output: two }))).toEqualTypeOf<[never]>()
})

it('judges typed errors, and accepts new entries', () => {
  const version = '1.0.0'
  const GONE = z.object({ id: z.string() })
  const released = defineService('s', { version, errors: { GONE } }, {})
  const added = defineService('s', { version, errors: { GONE, LOCKED: GONE } }, { m: method(), e: event() })
  const renamed = defineService('s', { version, errors: { MISSING: GONE } }, {})
  const changed = defineService('s', { version, errors: { GONE: z.object({ key: z.string() }) } }, {})
  expectTypeOf<BreakingChanges<typeof released, typeof added>>().toEqualTypeOf<never>()
  expectTypeOf<BreakingChanges<typeof released, typeof renamed>>().toEqualTypeOf<'error GONE was removed'>()
  expectTypeOf<BreakingChanges<typeof released, typeof changed>>().toEqualTypeOf<'error GONE: data.id was removed'>()
})
