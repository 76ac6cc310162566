/** The configuration of the test suites. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { resetEnvironment } from '../support/vitest/environment.ts'
import { workerCount } from '../support/vitest/worker-count.ts'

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
