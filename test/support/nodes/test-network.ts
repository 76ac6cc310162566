/** The test network of the project's own tests. Its nodes and clients set `defaults`, as the manual recommends. */
import type { TestOptions } from 'vitest'
import * as testing from '../../../src/testing/index.js'

export type * from '../../../src/testing/index.js'

/** An option of `it` and `describe` for tests of the old behaviour. It also applies to their `beforeEach` hooks. */
export const WITHOUT_DEFAULTS: TestOptions = { meta: { withoutDefaults: true } }

export function createTestNetwork(options: testing.TestNetworkOptions = {}): testing.TestNetwork {
  return testing.createTestNetwork(process.env['WITHOUT_DEFAULTS'] === '1' ? options : { defaults: '1.5', ...options })
}
