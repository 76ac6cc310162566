/** Floods a node with 100,000 invalid or abusive frames while it serves a well-behaved caller. */

import { it } from 'vitest'
import { expectHonestServed } from '../../support/rpc/rpc-flood.ts'
import { TEST_SEED } from '../../support/suite-size.ts'

const SEED = TEST_SEED

it(`serves a well-behaved caller in bounded memory during a flood of 100,000 frames (SEED=${SEED})`, async () => {
  await expectHonestServed({ frames: 100_000, seed: SEED, warmupMs: 1_000 })
})
