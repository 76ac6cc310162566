/** Shows that the checker of the dependency simulation can fail. */
import { describe, expect, it } from 'vitest'
import { invalidComparisons, missedTargets, type SeedResult } from './checker.ts'
import type { Outcome } from './run.ts'

/** Returns 1,000 unrelated calls of 10 ms. The first `count` calls have the changes. */
function calls(count = 0, changes: Partial<Outcome> = {}): Outcome[] {
  const usual = { method: 'orders.get', group: 'unrelated', atMs: 0, latencyMs: 10, error: undefined } as const
  return Array.from({ length: 1_000 }, (_, request) => ({ ...usual, request, ...(request < count && changes) }))
}

function resultOf(withFault: Outcome[], withoutFault: Outcome[] = calls()): SeedResult {
  return { seed: 1, withFault, withoutFault }
}

describe('the checker of the dependency simulation', () => {
  it('fails if more than 0.1% of the unrelated calls fail', () => {
    expect(missedTargets([resultOf(calls(1, { error: 'OVERLOADED' }))])).toEqual([])
    expect(missedTargets([resultOf(calls(2, { error: 'OVERLOADED' }))])).toEqual(['2 of 1000 unrelated calls failed'])
  })

  it('fails if the p99 more than doubles in over 2% of the seeds', () => {
    const slow = resultOf(calls(20, { latencyMs: 21 }))
    const quick = Array.from({ length: 49 }, () => resultOf(calls(20, { latencyMs: 20 })))

    expect(missedTargets([slow, ...quick])).toEqual([])
    expect(missedTargets([slow, slow, ...quick])).toEqual([
      'the p99 of unrelated calls more than doubled in 2 of 51 seeds',
    ])
  })

  it('accepts that the calls which need the sick service fail', () => {
    expect(missedTargets([resultOf(calls(500, { group: 'dependent', error: 'NO_INSTANCES' }))])).toEqual([])
  })

  it('rejects a seed whose calls fail without the fault', () => {
    expect(invalidComparisons(resultOf(calls(), calls(3, { error: 'OVERLOADED' })))).toEqual([
      'seed 1: 3 calls failed without the fault',
    ])
  })

  it('rejects a seed with too few unrelated calls', () => {
    expect(invalidComparisons(resultOf(calls(900, { group: 'dependent' })))).toEqual([
      'seed 1: 100 unrelated calls are too few for a p99',
    ])
  })

  it('rejects a seed whose runs made different calls', () => {
    expect(invalidComparisons(resultOf(calls().slice(1)))).toEqual(['seed 1: the two runs made different calls'])
  })
})
