/** Tests how observation times become table rows and curves. */
import { expect, it } from 'vitest'
import { PropagationTimes } from '../lib/propagation.ts'
import type { Bench, Sample } from '../lib/suite.ts'

function bench(): { readonly bench: Bench; readonly values: Sample[]; readonly misses: string[] } {
  const values: Sample[] = []
  const misses: string[] = []
  const given: Pick<Bench, 'record' | 'miss'> = {
    record: (value) => void values.push(value),
    miss: (what) => void misses.push(what),
  }
  return { bench: given as Bench, values, misses }
}

function columns(values: readonly Sample[]): Record<string, number> {
  return Object.fromEntries(values.map(({ column, value }) => [column, value]))
}

it('records the first, median, p99 and last observation time', () => {
  const { bench: given, values } = bench()
  new PropagationTimes(given, 't').add(
    'join',
    Array.from({ length: 200 }, (_, i) => 200 - i),
  )
  expect(columns(values)).toEqual({ first: 1, half: 100.5, '99 %': 198, all: 200 })
})

it('omits quantiles that fall on observers that timed out, and reports a miss', () => {
  const { bench: given, values, misses } = bench()
  new PropagationTimes(given, 't').add('join', [3, undefined, 1, 2])
  expect(columns(values)).toEqual({ first: 1, half: 2.5 })
  expect(misses).toEqual(['join: 1 of 4 observers timed out'])
})

it('records timeouts as a percentage instead of a miss if packets are lost', () => {
  const { bench: given, values, misses } = bench()
  new PropagationTimes(given, 't', true).add('join', [3, undefined, 1, 2])
  expect(columns(values)).toMatchObject({ 'in time, %': 75, first: 1 })
  expect(misses).toEqual([])
})

it('pools all repeats into a curve that ends below 100 % if an observer timed out', () => {
  const spreads = new PropagationTimes(bench().bench, 't', true)
  spreads.add('join', [1, 2])
  spreads.add('join', [3, undefined])
  expect(spreads.curve('join').points).toEqual([
    [1, 25],
    [2, 50],
    [3, 75],
  ])
})
