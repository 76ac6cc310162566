/** A few generated workloads. `npm run sim -- shedding` runs any range of seeds, and prints a timeline for one seed. */
import { expect, it } from 'vitest'
import { cases, itInFullSuite } from '../../support/suite-size.ts'
import { generateWorkload } from './workload-plan.ts'
import { describeTally, describeWorkload } from './workload-report.ts'
import { runWorkload } from './workload-run.ts'
import { judge, tally } from './workload-verdict.ts'

it.each(
  cases<[string, number, string[]]>(
    [['does not harm a cycle during a short spike', 21, ['neutral', 'helped']]],
    [
      ['does not harm workers with a standing queue after a cold start', 71, ['neutral', 'helped']],
      ['does not harm a pool with a long latency tail during a spike', 88, ['neutral', 'helped']],
      ['helps a fan-out that would not recover from a spike', 80, ['helped']],
    ],
  ),
)('load shedding %s (seed %d)', async (_, seed, verdicts) => {
  const workload = generateWorkload(seed)
  const on = tally(workload, await runWorkload(workload, {}))
  const off = tally(workload, await runWorkload(workload, { node: { loadShedding: false } }))
  const details = `defaults ${describeTally(on)}; off ${describeTally(off)}; ${describeWorkload(workload)}`
  expect(verdicts, details).toContain(judge(on, off))
})

// This workload lies on the judge's boundary of one percentage point, so the test bounds the failures instead.
itInFullSuite(
  'load shedding adds few failures to a chain whose first calls were late before shedding began',
  async () => {
    const workload = generateWorkload(111)
    const on = tally(workload, await runWorkload(workload, {}))
    const off = tally(workload, await runWorkload(workload, { node: { loadShedding: false } }))
    expect(on.failed).toBeLessThan(1.15 * off.failed)
    expect(on.failedLate).toBe(0)
  },
)
