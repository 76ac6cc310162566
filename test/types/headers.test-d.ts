/** Checked by `tsc --noEmit`: what can be passed as `headers`, and what can be read from them. */
import { expectTypeOf } from 'vitest'
import type { CallOptions, PublishOptions, RemoteOptions, ShoalNode } from '../../src/index.ts'

declare const node: ShoalNode
declare const options: CallOptions | PublishOptions
declare const derived: Parameters<ShoalNode['callCbAll']>[3]

expectTypeOf(options.headers?.['tenant']).toEqualTypeOf<string | undefined>()
void (derived satisfies CallOptions | undefined)
void derived?.headers?.['tenant']

declare const remote: NonNullable<Parameters<ShoalNode['remote']>[3]>
void node.remote('users', 'get', [], { ...remote, headers: { ...remote.headers, a: 'b' } })
void ({ ...remote, headers: { ...remote.headers, a: 'b' } } satisfies RemoteOptions)
void ({ ...remote.headers, a: 'b' } satisfies Record<string, string>)

node.stub('users', { headers: new Headers() }).$with({ headers: new Map([['tenant', 'acme']]) })
node.stub('users', { headers: { get: (name) => name.trim(), forEach: (visit) => visit('acme', 'tenant') } })
declare const multiValued: Pick<Headers, 'get' | 'forEach'> & Iterable<[string, string[]]>
node.stub('users', { headers: multiValued })
// @ts-expect-error values are strings
node.stub('users', { headers: { tenant: 1 } })
// @ts-expect-error values are strings
node.stub('users', { headers: new Map([['tenant', 1]]) })
// @ts-expect-error a list of pairs is not a collection
node.stub('users', { headers: [['tenant', 'acme']] as [string, string][] })
