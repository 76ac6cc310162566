/** One cell of the benchmark suite `overload` for each system, on real processes. Nothing here depends on speed. */
import { expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { parseCommandLine } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import { overloadSuite } from '../suites/overload.ts'

it('the overload suite runs only the selected cell of each system and accounts for every call', async () => {
  const args = ['overload', '--handler', 'pool', '--load', '2', '--callers', '2', '--instances', '1']
  const command = parseCommandLine(args, ['overload'], () => [])
  if (command.do !== 'run') throw new Error('the command line asks for no run')
  const owner = new ProcessOwner()
  const result = await runSuites([overloadSuite], command.options, owner, new AbortController().signal).finally(() =>
    owner.release(),
  )

  expect(result.misses).toEqual([])
  const goodput = result.figures.filter(({ table }) => table.startsWith('Goodput'))
  expect(goodput.map(({ row, column }) => `${column}, ${row}`)).toEqual([
    'shoal 2x, 2 callers, 1 instance, pool of 5 connections',
    'node:http 2x, 2 callers, 1 instance, pool of 5 connections',
  ])
  for (const system of ['shoal', 'node:http']) {
    const counts = result.figures.filter(({ table, row }) => table.includes('outcome') && row.startsWith(system))
    const byColumn = Object.fromEntries(counts.map(({ column, values }) => [column, values[0] ?? 0]))
    const { calls = 0, 'handlers run': runs = 0, ...outcomes } = byColumn
    expect(Object.values(outcomes).reduce((sum, count) => sum + count, 0)).toBe(calls)
    expect(outcomes['answered']).toBeGreaterThan(0)
    expect(runs).toBeGreaterThanOrEqual(outcomes['answered'] ?? 0)
    expect(runs).toBeLessThanOrEqual(calls)
  }
})
