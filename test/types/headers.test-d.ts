/** Checked by `tsc --noEmit`: what can be passed as `headers`, and what can be read from them. */
import { expectTypeOf } from 'vitest'
import type { CallOptions, PublishOptions, ShoalNode } from '../../src/index.js'

declare const node: ShoalNode
declare const options: CallOptions | PublishOptions
declare const derived: Parameters<ShoalNode['callCbAll']>[3]

expectTypeOf(options.headers?.['tenant']).toEqualTypeOf<string | undefined>()
void (derived satisfies CallOptions | undefined)
void derived?.headers?.['tenant']

node.stub('users', { headers: new Headers() }).$with({ headers: new Map([['tenant', 'acme']]) })
// @ts-expect-error values are strings
node.stub('users', { headers: { tenant: 1 } })
// @ts-expect-error values are strings
node.stub('users', { headers: new Map([['tenant', 1]]) })
