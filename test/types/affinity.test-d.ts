/** Checked by `tsc --noEmit`: the `key` function of a method gets the caller's arguments. */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  defineService,
  type MethodOptions,
  method,
  type ServiceClient,
  type StreamMethodOptions,
  stream,
} from '../../src/index.ts'

const Id = z.object({ id: z.string().transform(Number) })

const Carts = defineService(
  'carts',
  { version: '1.0.0' },
  {
    bySchema: method({
      input: Id,
      output: z.string(),
      key: (input) => {
        expectTypeOf(input).toEqualTypeOf<{ id: string }>()
        return input.id
      },
    }),
    keyFirst: method({ key: (input) => input.id, input: Id }),
    byArgs: method({ args: z.tuple([z.string(), z.bigint()]), key: (_tenant, id) => id }),
    byTypes: method<[id: number, note?: string], string>({ key: (id, note) => note ?? id }),
    upload: method({ input: Id, upload: true, key: (input) => input.id }),
    constant: method({ key: () => 'all' }),
    streamBySchema: stream({ input: Id, output: z.number(), key: (input) => input.id }),
    streamByTypes: stream<[id: string], number>({ key: (id) => id.toLowerCase() }),
    streamUpload: stream({ input: Id, upload: true, key: (input) => input.id }),
  },
)

type Client = ServiceClient<typeof Carts>
expectTypeOf<Client['bySchema']>().toEqualTypeOf<(input: { id: string }) => Promise<string>>()
expectTypeOf<Client['keyFirst']>().toEqualTypeOf<(input: { id: string }) => Promise<void>>()
expectTypeOf<Client['byTypes']>().toEqualTypeOf<(id: number, note?: string) => Promise<string>>()
expectTypeOf<Client['constant']>().toEqualTypeOf<() => Promise<void>>()

// Options that several methods share fit any method.
const shared: MethodOptions = { timeout: 1_000 }
const sharedByStreams: StreamMethodOptions = { window: 1 }
expectTypeOf(method(shared)).toEqualTypeOf(method())
expectTypeOf(method({ ...shared, input: Id })).toEqualTypeOf(method({ input: Id }))
method<[id: string], string>(shared)
stream<[id: string], string>(sharedByStreams)

// @ts-expect-error: the input has no such field
method({ input: Id, key: (input) => input.name })
// @ts-expect-error: an object is not a key
method({ input: Id, key: (input) => input })
// @ts-expect-error: the function must be synchronous
method<[id: string], string>({ key: async (id) => id })
// @ts-expect-error: the key is a function, not the name of a field
method({ input: Id, key: 'id' })
