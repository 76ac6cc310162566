/** Checked by `tsc --noEmit`: the stub options `all` and `retries`. */
import { expectTypeOf } from 'vitest'
import {
  type AnyApi,
  type ApiStub,
  type BroadcastStub,
  type ContractStub,
  defineService,
  method,
  type NodeResult,
  type ShoalNode,
  type StubOptions,
  stream,
} from '../../src/index.ts'

const Cache = defineService(
  'cache',
  { version: '1.0.0' },
  { evict: method<[prefix: string], number>(), keys: stream<[], string>() },
)
declare const node: ShoalNode

const caches = node.stub(Cache, { all: true, timeout: 500 })
expectTypeOf(caches).toEqualTypeOf<BroadcastStub<typeof Cache>>()
expectTypeOf(caches.$with({ zone: 'only' }).evict('a')).toEqualTypeOf<Promise<NodeResult<number>[]>>()
// @ts-expect-error a prefix is a string
void caches.evict(1)
// @ts-expect-error a stream is read from one instance
void caches.keys
// @ts-expect-error calls to every instance are not retried
caches.$with({ retries: 3 })
// @ts-expect-error calls to every instance are not retried
node.stub(Cache, { all: true, retries: 3 })
declare const all: boolean
// @ts-expect-error the type of the results would be unknown
node.stub(Cache, { all })

const byName = node.stub<{ size(): Promise<number> }>('cache', { all: true })
expectTypeOf(byName.size()).toEqualTypeOf<Promise<NodeResult<number>[]>>()

// Everything else is an ordinary stub.
expectTypeOf(node.stub(Cache, { all: false, retries: 3 })).toEqualTypeOf<ContractStub<typeof Cache>>()
expectTypeOf(node.stub(Cache, JSON.parse('{}'))).toEqualTypeOf<ContractStub<typeof Cache>>()
expectTypeOf(node.stub('cache', JSON.parse('{}'))).toEqualTypeOf<ApiStub<AnyApi>>()
expectTypeOf<ReturnType<ShoalNode['stub']>>().toEqualTypeOf<ApiStub<object>>()

declare const retries: number
const options: StubOptions = { retries }
node.stub(Cache, options)
node.stub(Cache, { retries: { unavailable: retries, error: 1 } })
// @ts-expect-error a number has no fields
void options.retries?.unavailable
// @ts-expect-error not a number
node.stub(Cache).$with({ retries: '3' })

expectTypeOf<StubOptions['key']>().toEqualTypeOf<string | number | bigint | undefined>()
