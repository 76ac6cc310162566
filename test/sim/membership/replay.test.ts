/** The simulator is deterministic: a seed gives the same run in any process and with any number of parallel jobs. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'
import { itInFullSuite } from '../../support/suite-size.ts'
import { simulate } from './simulate.ts'
import { SweepSum } from './sweep.ts'

const SEEDS = 3

/** Returns the trace hash of all runs, as the command line prints it. */
async function traceOf(program: string, jobs: number): Promise<string | undefined> {
  const options = ['--scenario', 'swarm', '--nodes', '5', '--seeds', String(SEEDS), '--jobs', String(jobs)]
  // With so few seeds some required faults never occur, so the command fails although every run passes.
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...options]).catch(
    (error: { stdout: string }) => error,
  )
  return /^\d+ runs of 'swarm' .* trace ([0-9a-f]{8})$/m.exec(stdout)?.[1]
}

itInFullSuite('a seed of the swarm scenario gives the same trace in this process and in child processes', async () => {
  const sums = [1, 2].map(() => {
    const sum = new SweepSum('swarm')
    for (let seed = 1; seed <= SEEDS; seed++) sum.take(simulate({ scenario: 'swarm', nodes: 5, seed, loss: 0.2 }))
    return sum
  })
  expect(sums[1]?.hash).toBe(sums[0]?.hash)
  expect(sums[1]?.counts).toEqual(sums[0]?.counts)
  const { folder, file } = await bundle('test/sim/membership/run.ts')
  try {
    expect(await traceOf(file, 1)).toBe(sums[0]?.hash)
    expect(await traceOf(file, 2)).toBe(sums[0]?.hash)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
})

it('the same seed gives the same trace, and another seed a different one', () => {
  const [first, again, second] = [1, 1, 2].map(
    (seed) => simulate({ scenario: 'swarm', nodes: 5, seed, loss: 0.2 }).hash,
  )
  expect(again).toBe(first)
  expect(first).not.toBe(second)
})
