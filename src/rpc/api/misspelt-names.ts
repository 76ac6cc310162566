/**
 * Makes a misspelt name a compile error. A contract need not list every error code, consumer group or field, so an
 * unlisted name is refused only if it nearly equals a listed one. A name of the type `string` is never refused.
 */
import type { CallErrorCode } from '../../base/errors.ts'

/** The text itself, and the text without any one of its characters. Digits stay, because they tell names apart. */
type Shortened<Text, Head extends string = '', Found = never> = Text extends `${infer First}${infer Rest}`
  ? Shortened<Rest, `${Head}${First}`, First extends `${number}` ? Found : Found | `${Head}${Rest}`>
  : Found | Head

/** Only the literal types among `Names`. A member of an enum becomes its value. */
type Literals<Names> = Names extends string
  ? Record<never, never> extends Record<Names, 1>
    ? never
    : `${Names}`
  : never

/** Refuses another case, and a missing or added character. A changed character is ordinary, as in `shard-a` and `shard-b`. */
type Misspelling<Name extends string, Listed extends string> = Listed extends unknown
  ? [(Lowercase<Name> & Shortened<Lowercase<Listed>>) | (Lowercase<Listed> & Shortened<Lowercase<Name>>)] extends [
      never,
    ]
    ? never
    : `'${Name}' is not in the contract; did you mean '${Listed}'? If not, give the name the type string`
  : never

/** A message for each of `Names` that nearly equals one of `Listed`, or `never`. */
export type Misspellings<Names, Listed, Name = Exclude<Literals<Names>, Literals<Listed>>> = Name extends string
  ? Misspelling<Name, Literals<Listed>>
  : never

/**
 * Intersect a parameter with this type to refuse its argument with `Messages`, unless that is `never`. The indexed access
 * accepts every argument inside a generic function, where `Messages` is not resolved.
 */
export type RefusedWith<Messages> = NoInfer<Accepted<[Messages] extends [never] ? 1 : never> | { error: Messages }>
type Accepted<Applies extends 1> = { 1: unknown }[Applies]

/** The error codes that the route in the options of a method maps to statuses. */
export type CodesIn<Options> = Options extends { http: { errors: infer Table } } ? keyof Table : unknown

/** The field that the route in the options of a stream sends as the ID of each event. */
export type EventIdIn<Options> = Options extends { http: { eventId: infer Field extends string } } ? Field : unknown

/** The consumer groups that the options of an event list, or that the options of `publish` or `subscribe` name. */
export type GroupsIn<Options, Key extends string> =
  Options extends Record<Key, infer Group extends string | readonly string[]>
    ? Extract<Group extends readonly (infer Each)[] ? Each : Group, string>
    : unknown

/** The misspelt names in the routes of a contract's entries. */
export type RouteMisspellings<Entry, Code> = Entry extends { '~types'?: infer Types }
  ? CodeMisspellings<Types, Code> | EventIdMisspellings<Entry, Types>
  : never
type CodeMisspellings<Types, Listed> = Types extends { code: infer Code }
  ? Misspellings<Exclude<Code, CallErrorCode>, Listed>
  : never
type EventIdMisspellings<Entry, Types> = [Entry, Types] extends [{ '~eventId'?: infer Field }, { result: infer Item }]
  ? Misspellings<Field, FieldsOf<Item>>
  : never
type FieldsOf<Item> = Item extends object ? keyof Item : never

/** Refuses options whose property `Key` has a misspelling of one of the `Listed` consumer groups. */
export type SpeltGroups<Options, Key extends string, Listed> = RefusedWith<Misspellings<GroupsIn<Options, Key>, Listed>>
