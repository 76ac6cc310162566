/**
 * Checked by `tsc --noEmit`: calls with a contract compile like calls with a service name if the service, method or
 * arguments are known only at run time, or if the caller gives the result type.
 */
import { expectTypeOf } from 'vitest'
import {
  type Contract,
  defineService,
  method,
  type NodeResult,
  type ServiceRef,
  type ShoalNode,
  stream,
} from '../../src/index.ts'

interface User {
  readonly id: string
}
interface Admin extends User {
  readonly rights: readonly string[]
}

declare const node: ShoalNode
const Users = defineService(
  'users',
  { version: '1.0.0' },
  {
    get: method<[id: string, fresh?: boolean], User | null>(),
    find: method<[query: { readonly name?: string }], User[]>(),
    move: method<[from: string, to: string], void>(),
    ping: method(),
    all: stream<[since: number], User>(),
    tail: stream<[since: number], string>(),
  },
)
const Orders = defineService('orders', { version: '1.0.0' }, { get: method<[id: number], string>() })
type Names = keyof typeof Users.methods

/** Argument lists of unknown length. */
async function lists(args: unknown[], any: never[], ids: readonly string[]): Promise<void> {
  expectTypeOf(node.callCb(Users, 'get', args)).toEqualTypeOf<Promise<User | null>>()
  await node.callCb(Users, 'get', any)
  await node.callCb(Users, 'get', ids)
  await node.callCb(Users, 'get', [...args])
  await node.callCb(Users, 'move', ['a', ...ids])
  await node.remote(Users, 'get', args)
  await node.callCbAll(Users, 'get', args)
  for await (const user of node.streamCb(Users, 'all', args)) expectTypeOf(user).toEqualTypeOf<User>()
  // @ts-expect-error no such method
  void node.callCb(Users, 'gett', args)
}

/** A method name that is a type parameter. */
const byName = <Name extends Names>(name: Name, args: unknown[]): Promise<unknown> => node.callCb(Users, name, args)
const byTwo = <Name extends 'get' | 'move'>(name: Name, ...args: string[]): Promise<unknown> =>
  node.remote(Users, name, args)
const byOne = <Name extends 'get'>(name: Name): Promise<unknown> => node.callCb(Users, name, ['42'])
const byAny = <Name extends string>(name: Name): Promise<unknown> => node.callCb('users', name, [1])
const streamed = <Name extends Names>(name: Name, args: unknown[]): AsyncGenerator => node.streamCb(Users, name, args)
const named = <Name extends Names, Out>(name: Name, args: unknown[]): Promise<Out>[] => [
  node.callCb<Out>(Users, name, args),
  node.callCb(Users, name, args),
]
const ofAny = <C extends Contract, Name extends keyof C['methods'] & string>(c: C, name: Name): Promise<unknown> =>
  node.callCb(c, name, [1])

/** A union of method names, which may include streaming methods. */
async function unions(name: Names, mixed: 'get' | 'all', calls: 'get' | 'move', args: unknown[]): Promise<void> {
  expectTypeOf(node.callCb(Users, name, args)).toEqualTypeOf<Promise<unknown>>()
  await node.callCb(Users, mixed, ['42'])
  await node.callCb(Users, calls, ['42', 'b'])
  await node.callCb(Users, calls, args)
  for await (const item of node.streamCb(Users, mixed, [1])) expectTypeOf(item).toBeUnknown()
  for (const each of ['get', 'ping'] as const) await node.callCb(Users, each, [])
}

/** A union of services. */
async function services(
  either: typeof Users | typeof Orders,
  ref: ServiceRef,
  maybe: typeof Users | string,
): Promise<void> {
  await node.callCb(either, 'get', ['42'])
  await node.callCb(ref, 'get', ['42'])
  await node.callCb(maybe, 'other', ['42'])
}
const ofRef = <S extends ServiceRef>(service: S): Promise<unknown> => node.callCb(service, 'get', [1])
const userOf = <C extends Contract>(contract: C): Promise<User> => node.callCb(contract, 'get', [1])

/** The caller may give a result type if it is compatible with the result type of the contract. */
async function results(): Promise<User> {
  const user: User = await node.callCb(Users, 'get', ['42'])
  const admins: Admin[] = await node.callCb(Users, 'find', [{ name: 'a' }])
  const all: NodeResult<User>[] = await node.callCbAll(Users, 'get', ['42'])
  const items: AsyncGenerator<Admin, void, undefined> = node.streamCb(Users, 'all', [0])
  // @ts-expect-error the method returns a User or null
  const count: number = await node.callCb(Users, 'get', ['42'])
  void [user, admins, all, items, count]
  return node.remote(Users, 'get', ['42'])
}

/** The functions can be passed as values and replaced by mocks. */
type Call = ShoalNode['callCb']
const passed: Call = (service, name, args, options) => node.callCb(service, name, args, options)
const replaced: Call = async () => ({}) as never
const own: Call = <T>(service: ServiceRef, name: string, args: readonly unknown[]) =>
  node.callCb<T>(service, name, args)
const spread = (...all: Parameters<Call>): Promise<unknown> => node.callCb(...all)
const answer: ReturnType<Call> = Promise.resolve(1)

export const forms: unknown = [
  ...[lists, unions, services, results],
  ...[byName, byTwo, byOne, byAny, streamed, named, ofAny, ofRef, userOf],
  ...[passed, replaced, own, spread, answer],
]
