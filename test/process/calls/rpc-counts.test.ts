/** Checks for leaks after thousands of calls. `rpc-counts.release.full.test.ts` makes millions of calls. */
import { it } from 'vitest'
import { expectNothingLeft } from '../../support/rpc/rpc-counts.ts'

it('10,000 concurrent calls on one connection are all answered, and 20,000 more calls leak nothing', async () => {
  await expectNothingLeft({ concurrent: 10_000, calls: 20_000 })
})
