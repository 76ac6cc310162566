/** Tests the cause that the `STALLED` fault reports in a real process. */

import { expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { StallRequests } from '../../support/observability/stalling-program.ts'

it('the STALLED fault distinguishes garbage collection from CPU-bound work', async () => {
  const owner = new ProcessOwner()
  const file = await owner.bundle('test/support/observability/stalling-program.ts')
  try {
    const [collecting, computing] = await Promise.all(
      (['gc', 'cpu'] as const).map((cause) =>
        owner.fork<StallRequests>(file, { execArgv: ['--expose-gc'] }).request('stall', cause),
      ),
    )
    expect(collecting).toMatch(/ms, \d+ ms of it in garbage collection: the heap is only \d+% full/)
    expect(computing).toMatch(/ms, only \d+ ms of it in garbage collection: the process was CPU-bound/)
  } finally {
    await owner.stop()
  }
})
