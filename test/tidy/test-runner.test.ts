/** The configuration of the test suites. */
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createTestNetwork } from '../../src/testing/index.js'
import { WITHOUT_DEFAULTS } from '../support/nodes/test-network.js'
import { resetEnvironment } from '../support/vitest/environment.js'
import { workerCount } from '../support/vitest/worker-count.js'

describe('a node of the test network', () => {
  let hasDefaults: boolean
  beforeEach(async () => {
    await using net = createTestNetwork()
    hasDefaults = (await net.node()).behaviors?.routesByVersion === true
  })

  it('has the old behaviour if its test asks for that', WITHOUT_DEFAULTS, () => {
    expect(hasDefaults).toBe(false)
  })

  it('sets defaults, except in the mode without-defaults', () => {
    expect(hasDefaults).toBe(process.env['MODE'] !== 'without-defaults')
  })
})

it('the tests ignore the SHOAL_* variables and the NODE_ENV of the shell', () => {
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('SHOAL_CLUSTER', 'shop')
  vi.stubEnv('NODE_ENV', 'production')
  resetEnvironment()
  expect([process.env['SHOAL_CLUSTER'], process.env['NODE_ENV']]).toEqual([undefined, 'test'])
})

it.each([
  [2, 24, 2],
  [8, 16, 7],
  [8, 6, 3],
  [64, 256, 8],
])('with %i cores and %i GiB of memory, the fast suite has %i workers', (cores, gibibytes, workers) => {
  expect(workerCount(cores, gibibytes * 2 ** 30)).toBe(workers)
})
