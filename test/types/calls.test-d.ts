/**
 * Checked by `tsc --noEmit`: the types of `callCb` and the related functions, with a contract and with a service name.
 */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  type Contract,
  defineService,
  type InputOf,
  method,
  type NodeResult,
  type OutputOf,
  type ServiceRef,
  type ShoalNode,
  stream,
} from '../../src/index.ts'

interface User {
  readonly id: string
  readonly name: string
}

declare const node: ShoalNode
const Users = defineService(
  'users',
  { version: '1.0.0' },
  {
    get: method<[id: string, fresh?: boolean], User | null>(),
    move: method<[from: string, to: string], void>(),
    ping: method(),
    parse: method({ input: z.coerce.number<string>(), output: z.string().transform((text) => text.length) }),
    all: stream<[since: number], User>(),
  },
)

// Calls with a contract use the types of the contract.
expectTypeOf(node.callCb(Users, 'get', ['42'])).toEqualTypeOf<Promise<User | null>>()
expectTypeOf(node.callCb(Users, 'ping', [], { timeout: 5 })).toEqualTypeOf<Promise<void>>()
expectTypeOf(node.callCb(Users, 'parse', ['5'])).toEqualTypeOf<Promise<number>>()
expectTypeOf(node.remote(Users, 'get', ['42', true])).toEqualTypeOf<Promise<User | null>>()
expectTypeOf(node.callCbAll(Users, 'get', ['42'])).toEqualTypeOf<Promise<NodeResult<User | null>[]>>()
expectTypeOf(node.streamCb(Users, 'all', [0])).toEqualTypeOf<AsyncGenerator<User, void, undefined>>()
// @ts-expect-error no such method
void node.callCb(Users, 'gett', ['42'])
// @ts-expect-error an id is a string
void node.callCb(Users, 'get', [42])
// @ts-expect-error the id is missing
void node.callCb(Users, 'get', [])
// @ts-expect-error one argument too many
void node.callCb(Users, 'get', ['42', true, 1])
// @ts-expect-error the method returns a User
expectTypeOf<number>(await node.callCb(Users, 'get', ['42']))
// @ts-expect-error a streaming method needs streamCb
void node.callCb(Users, 'all', [0])
// @ts-expect-error a method that does not stream needs callCb
node.streamCb(Users, 'get', ['42'])
// @ts-expect-error an id is a string
void node.remote(Users, 'get', [42])
// @ts-expect-error an id is a string
void node.callCbAll(Users, 'get', [42])

// Callers can give the result type explicitly, with a service name or with a contract.
expectTypeOf(node.callCb<User>('users', 'get', ['42'])).toEqualTypeOf<Promise<User>>()
expectTypeOf(node.callCb<User>(Users, 'get', ['42'])).toEqualTypeOf<Promise<User>>()
expectTypeOf(node.callCbAll<User>(Users, 'get', ['42'])).toEqualTypeOf<Promise<NodeResult<User>[]>>()
expectTypeOf(node.streamCb<User>(Users, 'all', [0])).toEqualTypeOf<AsyncGenerator<User, void, undefined>>()
expectTypeOf(node.callCb('users', 'get', [42])).toEqualTypeOf<Promise<unknown>>()
const named: User = await node.callCb('users', 'get', ['42'])
expectTypeOf(named).toEqualTypeOf<User>()

/** User-defined wrappers that forward calls. */
export function ask<Result>(service: ServiceRef, name: string, args: unknown[]): Promise<Result> {
  return node.callCb<Result>(service, name, args)
}
export function askAny(contract: Contract, name: string, args: unknown[]): Promise<unknown> {
  return node.callCb(contract, name, args)
}
export function askOf<C extends Contract>(contract: C, name: string, args: unknown[]): Promise<unknown> {
  return node.callCb<unknown>(contract, name, args)
}
/** Method names that are known only at run time. */
export async function forward(name: string, args: unknown[]): Promise<void> {
  expectTypeOf(node.callCb(Users, name, args)).toEqualTypeOf<Promise<unknown>>()
  expectTypeOf(node.remote(Users, name, args, { timeout: 5 })).toEqualTypeOf<Promise<unknown>>()
  expectTypeOf(node.callCbAll(Users, name, args)).toEqualTypeOf<Promise<NodeResult<unknown>[]>>()
  expectTypeOf(node.streamCb(Users, name, args)).toEqualTypeOf<AsyncGenerator<unknown, void, undefined>>()
  expectTypeOf(node.callCb(Users, `get${name}`, args)).toEqualTypeOf<Promise<unknown>>()
  const user: User = await node.callCb(Users, name, args)
  expectTypeOf(user).toEqualTypeOf<User>()
}
export const forwardAny = <C extends Contract>(contract: C, name: string, args: unknown[]): Promise<unknown>[] => [
  node.callCb(contract, name, args),
  node.remote(contract, name, args),
  node.callCbAll(contract, name, args),
  node.streamCb(contract, name, args).next(),
]
expectTypeOf(node.callCb).toExtend<(service: string, name: string, args: unknown[]) => Promise<unknown>>()

// The types of one method.
expectTypeOf<InputOf<typeof Users, 'parse'>>().toEqualTypeOf<string>()
expectTypeOf<InputOf<typeof Users, 'all'>>().toEqualTypeOf<number>()
expectTypeOf<InputOf<typeof Users, 'move'>>().toEqualTypeOf<readonly [from: string, to: string]>()
expectTypeOf<OutputOf<typeof Users, 'get'>>().toEqualTypeOf<User | null>()
expectTypeOf<OutputOf<typeof Users, 'all'>>().toEqualTypeOf<User>()
// @ts-expect-error no such method
expectTypeOf<OutputOf<typeof Users, 'gett'>>().toBeNever()
