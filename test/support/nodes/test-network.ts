/** Marks the tests that still have to be ported to the only behaviour. */
import type { TestOptions } from 'vitest'

export const WITHOUT_DEFAULTS: TestOptions = {}
