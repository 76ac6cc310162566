/** Tests how `npm run sim` selects a simulation. No test here runs a seed. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { SIMULATIONS } from './simulations.ts'

function sim(...args: string[]): SpawnSyncReturns<string> {
  const runner = join(import.meta.dirname, 'run.ts')
  return spawnSync(process.execPath, [runner, ...args], { encoding: 'utf8' })
}

it('has a program for each simulation', () => {
  expect(SIMULATIONS.filter(({ file }) => !existsSync(join(import.meta.dirname, file)))).toEqual([])
})

it('lists each simulation in its help', () => {
  const { status, stdout } = sim('--help')
  expect(status).toBe(0)
  for (const { name, summary } of SIMULATIONS) expect(stdout).toMatch(new RegExp(`^ +${name} +${summary}$`, 'm'))
  expect(stdout).toMatch(/^ +--control +Compare/m)
})

it('rejects an unknown name and lists the valid names', () => {
  expect(sim('zone')).toMatchObject({ status: 2, stderr: expect.stringMatching(/no simulation named 'zone'.*zones/s) })
})

it('passes options without a name to the membership simulation, and returns its exit code', () => {
  expect(sim('--scenario', 'none')).toMatchObject({ status: 2, stderr: expect.stringContaining("no scenario 'none'") })
})
