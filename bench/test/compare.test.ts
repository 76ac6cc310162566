/** Tests which differences between two benchmark results count as regressions. */
import { describe, expect, it } from 'vitest'
import { COMPARE_DEFAULTS, compareMetrics, compareResults, renderComparison } from '../report/compare.ts'
import { type Metric, metricId } from '../report/result.ts'
import { benchResult } from './sample-result.ts'

const LATENCY: Metric = {
  suite: 'calls',
  table: 'paths',
  row: 'remote',
  column: 'p50',
  unit: 'us',
  better: 'lower',
  values: [50, 51, 49, 52, 50],
}

function times(factor: number, figure: Metric = LATENCY): Metric {
  return { ...figure, values: figure.values.map((value) => value * factor) }
}

function verdict(before: Metric, after: Metric): string {
  return compareMetrics(before, after, COMPARE_DEFAULTS).verdict
}

describe('a comparison of two runs', () => {
  it('reports a latency increase of 50 % as a regression, and a decrease as an improvement', () => {
    expect([verdict(LATENCY, times(1.5)), verdict(LATENCY, times(0.6))]).toEqual(['regression', 'improvement'])
  })

  it('respects whether higher, lower or neither is better', () => {
    const rate: Metric = { ...LATENCY, better: 'higher' }
    const size: Metric = { ...LATENCY, better: 'neither' }
    expect([verdict(rate, times(0.5, rate)), verdict(rate, times(2, rate)), verdict(size, times(2, size))]).toEqual([
      'regression',
      'improvement',
      'changed',
    ])
  })

  it('reports no change within the margin, and uncertainty if the values vary widely', () => {
    const wide: Metric = { ...LATENCY, values: [20, 40, 60, 80, 100] }
    expect([verdict(LATENCY, times(1.01)), verdict(wide, wide)]).toEqual(['no change', 'uncertain'])
  })

  it('gives no verdict with fewer than five repeats, however large the difference', () => {
    const few: Metric = { ...LATENCY, values: [50, 51, 50, 50] }
    expect(verdict(few, times(10, few))).toBe('too few to tell')
  })

  it('treats zero against zero as no change, and an increase from zero as a regression', () => {
    const none: Metric = { ...LATENCY, values: [0, 0, 0, 0, 0] }
    expect([verdict(none, none), verdict(none, LATENCY)]).toEqual(['no change', 'regression'])
  })

  it('includes only the metrics that both runs have', () => {
    const other: Metric = { ...LATENCY, row: 'local' }
    const [before, after] = [benchResult({ figures: [LATENCY] }), benchResult({ figures: [other, times(2)] })]
    expect(compareResults(before, after, COMPARE_DEFAULTS).map(({ id }) => id)).toEqual([metricId(LATENCY)])
  })

  it('names the metrics that only one run has', () => {
    const [before, after] = [
      benchResult({ figures: [LATENCY] }),
      benchResult({ figures: [{ ...LATENCY, row: 'local' }] }),
    ]
    const text = renderComparison(before, after, COMPARE_DEFAULTS)
    expect(text).toContain('MISSING from the later run, so not compared:\n  calls / paths / remote / p50')
    expect(text).toContain('MISSING from the earlier run, so not compared:\n  calls / paths / local / p50')
    expect(renderComparison(before, before, COMPARE_DEFAULTS)).not.toContain('MISSING')
  })

  it('lists the regressions with the confidence level and the margin', () => {
    const [before, after] = [benchResult({ figures: [LATENCY] }), benchResult({ figures: [times(2)] })]
    const text = renderComparison(before, after, COMPARE_DEFAULTS)
    expect(text).toMatch(/REGRESSIONS \(by more than 10 %\):\n {2}calls \/ paths \/ remote \/ p50: 2\.00/)
    expect(text).toMatch(/99\.0 % interval/)
    expect(renderComparison(before, before, COMPARE_DEFAULTS)).toMatch(/REGRESSIONS: none/)
  })

  it('warns about different options, different machine speeds and interrupted runs', () => {
    const [before, after] = [benchResult({}), benchResult({ options: { nodes: 5 }, unitMs: 260, complete: false })]
    const text = renderComparison(before, after, COMPARE_DEFAULTS)
    expect(text).toMatch(/different options/)
    expect(text).toMatch(/fixed loop took 130 ms before and 260/)
    expect(text).toMatch(/interrupted/)
  })
})
