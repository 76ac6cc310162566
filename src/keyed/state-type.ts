/** Refuses at compile time the states that `plain-data.ts` refuses at run time. */

/** Dates, URLs and Temporal values have `toJSON`. Other class instances are recognized by their methods. */
type NotJson =
  | bigint
  | ((...args: never) => unknown)
  | ReadonlyMap<unknown, unknown>
  | ReadonlySet<unknown>
  | ArrayBufferView
  | { toJSON(): unknown }

/** The names of the fields that JSON cannot store. The search stops at a depth of 10, so that a type can be recursive. */
type RefusedFields<Value, Name = 'state', Depth extends 0[] = []> = unknown extends Value
  ? never
  : Depth['length'] extends 10
    ? never
    : Value extends string | number | boolean | null | undefined
      ? never
      : Value extends NotJson
        ? Name
        : Value extends readonly (infer Item)[]
          ? RefusedFields<Item, Name, [...Depth, 0]>
          : Value extends symbol
            ? symbol extends Value
              ? Name
              : never // A unique symbol is the brand of a type, and has no value.
            : { [Key in keyof Value]-?: RefusedFields<Value[Key], Key, [...Depth, 0]> }[keyof Value & (string | number)]

type Refusal<Name> =
  `keyed state must be JSON, but '${Name & (string | number)}' can be a Date, Map, Set, bigint, function or class instance; use a string, a number, an array or a plain object`

/**
 * Resolves to `unknown` for a valid state, and otherwise to a message. A plain conditional type would also refuse a state
 * that is a type parameter. For such a state, TypeScript ignores a branch that is `any`, and therefore selects `valid`.
 */
export type JsonStateCheck<State> = ({ valid: unknown } & Record<
  string,
  Refusal<RefusedFields<State>>
>)[// biome-ignore lint/suspicious/noExplicitAny: see the comment of this type
[RefusedFields<State>] extends [never] ? 'valid' : any]
