/** Refuses at compile time the states that `plain-data.ts` refuses at run time. */

/** Dates, URLs and Temporal values have `toJSON`. Other class instances are recognized by their methods. */
type NotJson = bigint | ((...args: never) => unknown) | { toJSON(): unknown } | ArrayBufferView | Collection
type Collection = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>

/** The names of the fields that JSON cannot store. The search stops at a depth of 10, so that a type can be recursive. */
type RefusedFields<Value, Name = 'state', Depth extends 0[] = []> = unknown extends Value
  ? never
  : Value extends string | number | boolean | null | undefined | (Depth['length'] extends 10 ? unknown : never)
    ? never
    : Value extends NotJson
      ? Name
      : Value extends readonly (infer Item)[]
        ? RefusedFields<Item, Name, [...Depth, 0]>
        : Value extends symbol
          ? Name & (symbol extends Value ? unknown : never) // A unique symbol only brands a type.
          : { [Key in keyof Value]-?: RefusedFields<Value[Key], Key, [...Depth, 0]> }[keyof Value & (string | number)]

type Refusal<State> =
  `keyed state must be JSON, but '${RefusedFields<State> & (string | number)}' can be a Date, Map, Set, bigint, function or class instance; use a string, a number, an array or a plain object`

// biome-ignore lint/suspicious/noExplicitAny: for a type parameter, TypeScript ignores a branch that is `any`
type Verdict<State> = [RefusedFields<State>] extends [never] ? 'valid' : any

/** `unknown` for a valid state, and otherwise a message. A conditional type would also refuse a generic wrapper. */
export type JsonStateCheck<State> = ({ valid: unknown } & Record<string, Refusal<State>>)[Verdict<State>]
