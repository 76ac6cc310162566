/** Floods a node while it serves a well-behaved caller. `rpc-flood.release.full.test.ts` runs a larger flood. */

import { it } from 'vitest'
import { expectHonestServed } from '../../support/rpc/rpc-flood.ts'
import { TEST_SEED } from '../../support/suite-size.ts'

const SEED = TEST_SEED

it(`serves a well-behaved caller in bounded memory during a flood of 10,000 frames (SEED=${SEED})`, async () => {
  await expectHonestServed({ frames: 10_000, seed: SEED, warmupMs: 1_000 })
})
