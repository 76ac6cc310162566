/** Runs seeds with and without their fault, on the working tree or on the build of a version or commit. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import * as main from '../../../src/index.ts'
import * as testing from '../../../src/testing/index.ts'
import type * as builds from '../releases/builds.ts'
import { invalidComparisons, missedTargets, type SeedResult } from './checker.ts'
import { generateProgram } from './generate.ts'
import { printDetails, printSummary } from './report.ts'
import { runProgram, type Setup } from './run.ts'

const FAIL_FAST_AFTER_MS = 3_000

/** The working tree, with programs that follow the section "When a dependency fails" of the manual. */
export const RECOMMENDED: Setup = {
  shoal: { ...main, ...testing },
  usesRemedies: true,
  failFastAfter: FAIL_FAST_AFTER_MS,
}

export interface SweepOptions {
  /** Leaves out the remedies of the manual. The targets do not apply then. */
  readonly defaults?: boolean
  /** The version or commit to run instead of the working tree. */
  readonly candidate?: string
}

export async function runSeed(setup: Setup, seed: number): Promise<SeedResult> {
  const program = generateProgram(seed)
  const withoutFault = await runProgram(setup, program, false)
  const withFault = await runProgram(setup, program, true)
  return { seed, withFault, withoutFault }
}

/** Runs a range of seeds, prints the results, and returns whether the seeds have passed. */
export async function sweepDependencies(from: number, to: number, options: SweepOptions): Promise<boolean> {
  const { defaults = false, candidate } = options
  const shoal = candidate === undefined ? RECOMMENDED.shoal : await importRevision(candidate)
  const setup = { shoal, usesRemedies: !defaults, failFastAfter: defaults ? undefined : FAIL_FAST_AFTER_MS }
  console.log(
    `Seeds ${from} to ${to} on ${candidate ?? 'the working tree'}, ${defaults ? 'without' : 'with'} the remedies ` +
      `of the manual. failFastAfter is ${setup.failFastAfter ?? 'not set'}.`,
  )

  const results = []
  for (let seed = from; seed <= to; seed++) results.push(await runSeed(setup, seed))
  if (from === to) results.forEach(printDetails)
  else printSummary(results)

  const problems = [...results.flatMap(invalidComparisons), ...(defaults ? [] : missedTargets(results))]
  for (const problem of problems) console.log(`FAILED: ${problem}`)
  return problems.length === 0
}

/** `builds.ts` finds the repository by its own path, so it cannot be part of the bundle that `npm run sim -- app` runs. */
async function importRevision(revision: string): Promise<builds.Shoal> {
  const url = pathToFileURL(resolve('test/sim/releases/builds.ts')).href
  const { importBuild }: typeof builds = await import(url)
  return (await importBuild(revision)).shoal
}
