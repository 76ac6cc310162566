/** The contract of a keyed counter with a shared feed. */
import { z } from 'zod'
import { type Contract, defineService, type Method, method, type Stream, stream } from '../../../src/index.ts'

export const Counters: Contract<{
  raiseTo: Method<[id: string, count: number], void>
  watch: Stream<[{ id: string }], unknown>
}> = defineService(
  'counters',
  { version: '1.0.0' },
  {
    raiseTo: method<[id: string, count: number], void>({ key: (id) => id, idempotent: true }),
    watch: stream({
      http: { route: 'GET /counters/:id', shared: true },
      input: z.object({ id: z.string() }),
      key: ({ id }) => id,
      timeout: Number.POSITIVE_INFINITY,
      window: 1,
    }),
  },
)
