/** Checked by `tsc --noEmit`: a route that takes arguments needs `input`, because a URL contains only text. */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import { defineService, type Method, method, type Stream, stream } from '../../src/index.ts'

type Sum = { n: number }
const input = z.object({ n: z.number() })

type Refused = { error: 'a route with arguments needs the option input, which converts the text of the URL' }

// @ts-expect-error the handler would get n as text
defineService('sums', { version: '1.0.0' }, { add: method<[Sum], number>({ http: 'GET /sum' }) })
// @ts-expect-error the same for a stream
defineService('sums', { version: '1.0.0' }, { add: stream<[Sum], number>({ http: 'GET /sums' }) })
expectTypeOf(method<[Sum], number>({ http: { route: 'GET /sum', status: 202 } })).toEqualTypeOf<Refused>()
expectTypeOf(method<[sum?: Sum], number>({ http: 'GET /sum' })).toEqualTypeOf<Refused>()
expectTypeOf(method<[Sum], number>({ http: 'GET /sum', output: z.number() })).toEqualTypeOf<Refused>()
expectTypeOf(method({ http: 'GET /sum', key: (sum: Sum) => sum.n })).toEqualTypeOf<Refused>()
// @ts-expect-error z.void() is only for a method without arguments
method<[Sum], number>({ http: 'POST /sum', input: z.void() })

expectTypeOf(method<[Sum], number>({ http: 'GET /sum', input })).toEqualTypeOf<Method<[Sum], number>>()
expectTypeOf(stream<[Sum], number>({ http: 'GET /sums', input })).toEqualTypeOf<Stream<[Sum], number>>()
expectTypeOf(method<[Sum], number>({ http: 'GET /sum', input: z.any() })).toEqualTypeOf<Method<[Sum], number>>()
expectTypeOf(method<[Sum], number>({ key: (sum) => sum.n })).toEqualTypeOf<Method<[Sum], number>>()
expectTypeOf(method<[], number>({ http: 'GET /total' })).toEqualTypeOf<Method<[], number>>()
expectTypeOf(stream<[], number>({ http: 'GET /totals' })).toEqualTypeOf<Stream<[], number>>()
expectTypeOf(method<[], number>({ http: 'POST /reset', input: z.void() })).toEqualTypeOf<Method<[], number>>()

/** A generic wrapper without a route compiles. */
export function query<Args extends unknown[], Result>(timeout: number): Method<Args, Result> {
  return method<Args, Result>({ idempotent: true, timeout })
}
