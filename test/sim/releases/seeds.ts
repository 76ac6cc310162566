/**
 * Runs generated programs on a release and on a candidate, and prints whatever the release did better.
 * `npm run sim -- releases 1 300` compares the working tree with the latest release. `--release VERSION`
 * and `--candidate VERSION` choose other builds, and also accept a commit.
 * Each seed has a program without faults and a program with a fault. `--only healthy` and `--only faults` choose one.
 * A single seed prints its program and the details. The exit code is 1 if a regression is not excluded.
 */
import { inspect, parseArgs } from 'node:util'
import { LATEST_RELEASE } from '../../../harness/releases.ts'
import { importBuild } from './builds.ts'
import { EXCLUSIONS } from './exclusions.ts'
import { generateFaultProgram } from './faults/generate.ts'
import { FaultSweep } from './faults/sweep.ts'
import { generateProgram } from './generate.ts'
import { countSeeds, describeRegression, type Regression, Sweep } from './sweep.ts'

const DETAILS_MAX = 10

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    release: { type: 'string', default: LATEST_RELEASE },
    candidate: { type: 'string' },
    only: { type: 'string' },
  },
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || from > to)
  throw new Error(`'${positionals.join(' ')}' is not a range of seeds: pass two integers, such as 1 300`)
if (values.only !== undefined && values.only !== 'healthy' && values.only !== 'faults')
  throw new Error(`'${values.only}' is not a kind of program: pass --only healthy or --only faults`)

const release = await importBuild(values.release)
const candidate = await importBuild(values.candidate)

Error.stackTraceLimit = 0 // Stack traces of provoked errors would only slow the simulation down.
if (values.only !== 'faults') {
  const sweep = new Sweep(release, candidate)
  await runSeeds(sweep, generateProgram)
  printCounts('Operations that failed on the release', [...sweep.releaseFailures])
  printCounts(
    'Seeds that match each exclusion',
    EXCLUSIONS.map(({ name }) => [name, countSeeds(sweep.regressions.filter(({ exclusion }) => exclusion === name))]),
  )
  report('Without faults', sweep.features, sweep.rejected())
}
if (values.only !== 'healthy') {
  const sweep = new FaultSweep(release, candidate)
  await runSeeds(sweep, generateFaultProgram)
  report('Under faults', sweep.features, sweep.regressions)
}

async function runSeeds(sweep: Sweep | FaultSweep, generate: (seed: number) => object): Promise<void> {
  if (from === to) console.log(inspect(generate(from), { depth: null, breakLength: 200 }))
  for (let seed = from; seed <= to; seed++) {
    const regressions = await sweep.runSeed(seed)
    if (from === to) regressions.forEach(printDetails)
    else for (const each of regressions) if (each.exclusion === undefined) console.log(describeRegression(each))
  }
}

function report(condition: string, features: ReadonlyMap<string, number>, rejected: readonly Regression[]): void {
  printCounts('Features that the programs exercised', [...features])
  const titles = new Set(rejected.map(({ title }) => title))
  printCounts(
    'Seeds with each regression',
    [...titles].map((name) => [name, countSeeds(rejected.filter(({ title }) => title === name))]),
  )
  console.log(`\n${condition}, the release did better in ${countSeeds(rejected)} of ${to - from + 1} seeds.`)
  if (rejected.length > 0) process.exitCode = 1
}

function printDetails({ release, title, exclusion, details }: Regression): void {
  console.log(`\nCompared with ${release}: ${details.length} × ${title}${exclusion ? `, matches '${exclusion}'` : ''}`)
  for (const detail of details.slice(0, DETAILS_MAX)) console.log(`  ${detail}`)
}

function printCounts(heading: string, counts: [string, number][]): void {
  if (counts.length > 0) console.log(`\n${heading}:`)
  for (const [name, count] of counts.sort()) console.log(`${String(count).padStart(9)}  ${name}`)
}
