/** Runs the benchmark suite `viewers` briefly, on real processes. Nothing here depends on speed. */
import { spawnSync } from 'node:child_process'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { parseCommandLine } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import type { Result } from '../report/result.ts'
import { viewersSuite } from '../suites/viewers.ts'

async function run(): Promise<Result> {
  const command = parseCommandLine(['viewers', '--quick', '--repeats', '1'], ['viewers'], () => [])
  if (command.do !== 'run') throw new Error('the command line asks for no run')
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const result = await runSuites([viewersSuite], command.options, owner, new AbortController().signal)
  expect(result.misses).toEqual([])
  expect(result.figures.filter(({ values }) => !values.every(Number.isFinite))).toEqual([])
  return result
}

it('the viewers suite measures shoal without redis-server, and says what is missing', async () => {
  vi.stubEnv('PATH', import.meta.dirname)
  onTestFinished(() => void vi.unstubAllEnvs())
  const { figures, suites } = await run()
  expect(figures.filter(({ column }) => column === 'CPU per delivery')).toHaveLength(4)
  expect(suites[0]?.notes.join()).toContain('NOT MEASURED: install redis-server')
})

it('the viewers suite compares the CPU time and heap of every system with Redis under the same server', async ({
  skip,
}) => {
  if (spawnSync('redis-server', ['--version']).status !== 0) skip('needs redis-server')
  const { figures } = await run()
  const measured = (row: string, column: string) =>
    figures.find((figure) => figure.row === row && figure.column === column)!.values[0]!
  for (const [column, ratio] of [
    ['CPU per delivery', 'CPU ratio'],
    ['heap per viewer', 'heap ratio'],
  ] as const) {
    const rows = figures.filter((figure) => figure.column === ratio).map(({ row }) => row)
    expect(rows).toHaveLength(7)
    for (const row of rows)
      expect(measured(row, ratio)).toBeCloseTo(measured(row, column) / measured(row.replace(/^\w+/, 'Redis'), column))
  }
})
