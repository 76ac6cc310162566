/**
 * Derives the method names, argument types and result types of a call from a contract. A call is strictly typed only if
 * it has exactly one contract and one literal method name. A call by service name, or with a name that is known only at
 * run time, accepts any method and arguments.
 */
import type { Contract, Method, Methods, Stream } from './contract.ts'
import type { Received } from './received.ts'

/** A reference to a service: its name or its contract. */
export type ServiceRef = string | Contract

type Kind = (Method | Stream)['kind']
type MethodsOf<S> = S extends Contract ? S['methods'] : Methods
type FieldOf<M, Key extends 'args' | 'result'> = M extends Method | Stream ? NonNullable<M['~types']>[Key] : never
type IsUnion<T, Each = T> = Each extends unknown ? ([T] extends [Each] ? false : true) : never
/**
 * `Then` if `Name` is a literal, and `true` for `string` or a template. Only literal keys are required in a `Record`.
 */
type IfLiteral<Name, Then> = Record<never, never> extends Record<Name & string, true> ? true : Then
/**
 * `Then`, or `true` while `T` is an unresolved type parameter. To check assignability to a deferred conditional type,
 * the compiler substitutes a wildcard for `T` that is assignable even to `never`, and checks only the branch that
 * remains.
 */
type IfDecided<T, Then> = { readonly is: T } extends { readonly is: never } ? true : Then

/** `never` if the call is strictly typed, with one contract and one literal method name. Otherwise `true`. */
type Open<S, Name> = IfDecided<
  Name,
  IfDecided<S, IfLiteral<Name, IfLiteral<keyof MethodsOf<S>, true extends IsUnion<S> | IsUnion<Name> ? true : never>>>
>

/** The names of the contract's methods of kind `K`: either plain methods or streams. */
type NameOf<S, K extends Kind> =
  MethodsOf<S> extends infer M // `infer` makes compiler errors list the names instead of this alias.
    ? { [Name in keyof M]: M[Name] extends { readonly kind: K } ? Name : never }[keyof M & string]
    : never

type ArgsOf<S, Name> = Name extends keyof MethodsOf<S> ? Readonly<FieldOf<MethodsOf<S>[Name], 'args'>> : never
type ResultOf<S, Name> = Name extends keyof MethodsOf<S> ? FieldOf<MethodsOf<S>[Name], 'result'> : never

/** The method names that a call accepts. */
export type GivenName<S, K extends Kind, Name> = Open<S, Name> extends never ? NameOf<S, K> : Name

/**
 * The arguments that a call accepts. An array that is built at run time is allowed, because its length cannot be
 * checked.
 */
export type GivenArgs<S, Name, Args extends readonly unknown[]> =
  Open<S, Name> extends never ? ArgsOf<S, Name> | (number extends Args['length'] ? Args : never) : Args

/** The upper bound for the result type that a caller may specify. For a stream, it is the type of one item. */
export type Answer<S, Name> = Open<S, Name> extends never ? Received<ResultOf<S, Name>> : unknown

/**
 * The input type of a contract's method: its only argument, or a tuple if the method has several arguments.
 *
 * @example
 * ```ts
 * type UserId = InputOf<typeof Users, 'get'>
 * ```
 */
export type InputOf<C extends Contract, Name extends keyof C['methods']> =
  ArgsOf<C, Name> extends infer Args extends readonly unknown[]
    ? Args['length'] extends 0 | 1
      ? Args[0]
      : Args
    : never

/**
 * The result type of a contract's method, as the contract declares it. For a stream, it is the type of one item. A
 * caller gets `Received<OutputOf<…>>`, which differs only if serialization changes the value.
 *
 * @example
 * ```ts
 * type User = OutputOf<typeof Users, 'get'>
 * ```
 */
export type OutputOf<C extends Contract, Name extends keyof C['methods']> = ResultOf<C, Name>
