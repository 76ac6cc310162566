/** Checks for leaks after millions of calls, with and without a long-lived abort signal. */
import { it } from 'vitest'
import { expectNothingLeft } from '../../support/rpc/rpc-counts.ts'

it('a million calls, and a million more with one signal, leave heap, handles and listeners as they were', async () => {
  await expectNothingLeft({ concurrent: 10_000, calls: 1_000_000 })
})
