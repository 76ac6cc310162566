/** Checks the error rates of the benchmark comparison on hundreds of noisy samples. */
import { describe, expect, it } from 'vitest'
import { type Random, seededRandom } from '../../src/base/random.ts'
import { COMPARE_DEFAULTS, compareMetrics } from '../report/compare.ts'
import type { Metric } from '../report/result.ts'

const LATENCY: Metric = {
  suite: 'calls',
  table: 'paths',
  row: 'remote',
  column: 'p50',
  unit: 'us',
  better: 'lower',
  values: [50, 51, 49, 52, 50],
}

function verdict(before: Metric, after: Metric): string {
  return compareMetrics(before, after, COMPARE_DEFAULTS).verdict
}

/** Returns latencies of about 50 with log-normal noise. */
function noisy(random: Random, count: number): number[] {
  return Array.from({ length: count }, () => 50 * Math.exp(0.3 * (random() + random() + random() - 1.5)))
}

describe('a comparison of two noisy runs', () => {
  it('reports false regressions no more often than the confidence level allows', () => {
    const random = seededRandom(7)
    const verdicts = Array.from({ length: 200 }, () => {
      const [before, after] = [noisy(random, 5), noisy(random, 5)]
      return verdict({ ...LATENCY, values: before }, { ...LATENCY, values: after })
    })
    expect(verdicts.filter((one) => one === 'regression').length).toBeLessThanOrEqual(2)
  })

  it('finds a slowdown by half in the same noise', () => {
    const random = seededRandom(8)
    const verdicts = Array.from({ length: 100 }, () => {
      const after = noisy(random, 10).map((value) => value * 1.5)
      return verdict({ ...LATENCY, values: noisy(random, 10) }, { ...LATENCY, values: after })
    })
    expect(verdicts.filter((one) => one === 'regression').length).toBeGreaterThan(80)
  })
})
