/** A longer fuzz run than the one in the fast suite, which must also produce every required outcome. */
import { expect, it } from 'vitest'
import { BATCH_INPUTS, runBatch } from './batch.ts'
import { explain } from './reproducer.ts'
import { missing } from './required-outcomes.ts'
import { Tally } from './tally.ts'

const INPUTS = 75_000

it(`a running member handles ${INPUTS} malformed inputs without throwing or exceeding its limits`, () => {
  const tally = new Tally()
  for (let batch = 0; batch < INPUTS / BATCH_INPUTS; batch++) {
    const failure = runBatch({ seed: 1, batch, inputs: BATCH_INPUTS, tally, measureEvery: 1_000 })
    if (failure !== undefined) expect.fail(explain(failure))
  }
  expect(missing(tally)).toEqual([])
})
