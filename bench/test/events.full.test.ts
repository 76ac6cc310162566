/** Runs the comparison of the benchmark suite `events` briefly, on real processes. Nothing here depends on speed. */
import { spawnSync } from 'node:child_process'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { parseCommandLine } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import type { Result } from '../report/result.ts'
import { compareEventCost } from '../scenarios/event-cost.ts'
import { eventsSuite } from '../suites/events.ts'

async function run(): Promise<Result> {
  const command = parseCommandLine(['events', '--quick', '--repeats', '1'], ['events'], () => [])
  if (command.do !== 'run') throw new Error('the command line asks for no run')
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const suite = { ...eventsSuite, run: compareEventCost }
  const result = await runSuites([suite], command.options, owner, new AbortController().signal)
  expect(result.misses).toEqual([])
  return result
}

it('the events suite measures shoal without nats-server, and says what is missing', async () => {
  vi.stubEnv('PATH', import.meta.dirname)
  onTestFinished(() => void vi.unstubAllEnvs())
  const { figures, suites } = await run()
  expect(figures.map(({ row }) => row)).toEqual(['shoal', 'shoal'])
  expect(suites[0]?.notes.join()).toContain('NATS is NOT MEASURED')
})

it('the events suite divides the CPU time of shoal by that of each kind of NATS publisher', async ({ skip }) => {
  if (spawnSync('nats-server', ['--version']).status !== 0) skip('needs nats-server')
  const { figures } = await run()
  const cpuOf = (table: string, row: string): number =>
    figures.find((each) => each.table === table && each.row === row && each.column === 'CPU per event')!.values[0]!
  const ratios = figures.filter(({ column }) => column === 'ratio of shoal')
  expect(ratios).toHaveLength(4)
  for (const { table, row, values } of ratios) expect(values[0]).toBeCloseTo(cpuOf(table, 'shoal') / cpuOf(table, row))
})
