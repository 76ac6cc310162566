/**
 * Runs generated programs on released builds and on a candidate, and prints whatever a release did better.
 * `npm run sim -- releases 1 300` compares the working tree with 1.0.0 and every later release. `--release VERSION`,
 * which can be repeated, and `--candidate VERSION` choose other builds, and also accept a commit.
 * Each seed has a program without faults and a program with a fault. `--only healthy` and `--only faults` choose one.
 * A single seed prints its program and the details. The exit code is 1 if a regression is not excluded.
 */
import { inspect, parseArgs } from 'node:util'
import { DEFAULT_RELEASES, importBuild } from './builds.js'
import { EXCLUSIONS } from './exclusions.js'
import { FAULT_EXCLUSIONS } from './faults/exclusions.js'
import { generateFaultProgram } from './faults/generate.js'
import { FaultSweep } from './faults/sweep.js'
import { generateProgram } from './generate.js'
import { countSeeds, describeRegression, type Regression, Sweep } from './sweep.js'

const DETAILS_MAX = 10

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { release: { type: 'string', multiple: true }, candidate: { type: 'string' }, only: { type: 'string' } },
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || from > to)
  throw new Error(`'${positionals.join(' ')}' is not a range of seeds: pass two integers, such as 1 300`)
if (values.only !== undefined && values.only !== 'healthy' && values.only !== 'faults')
  throw new Error(`'${values.only}' is not a kind of program: pass --only healthy or --only faults`)

const releases = []
for (const revision of values.release ?? DEFAULT_RELEASES) releases.push(await importBuild(revision))
const candidate = await importBuild(values.candidate)

Error.stackTraceLimit = 0 // Stack traces of provoked errors would only slow the simulation down.
if (values.only !== 'faults') {
  const sweep = new Sweep(releases, candidate)
  await runSeeds(sweep, generateProgram)
  printCounts('Operations that failed on a release', [...sweep.releaseFailures])
  report('Without faults', sweep, EXCLUSIONS)
}
if (values.only !== 'healthy') {
  const sweep = new FaultSweep(releases, candidate)
  await runSeeds(sweep, generateFaultProgram)
  report('Under faults', sweep, FAULT_EXCLUSIONS)
}

async function runSeeds(sweep: Sweep | FaultSweep, generate: (seed: number) => object): Promise<void> {
  if (from === to) console.log(inspect(generate(from), { depth: null, breakLength: 200 }))
  for (let seed = from; seed <= to; seed++) {
    const regressions = await sweep.runSeed(seed)
    if (from === to) regressions.forEach(printDetails)
    else for (const each of regressions) if (each.exclusion === undefined) console.log(describeRegression(each))
  }
}

function report(condition: string, sweep: Sweep | FaultSweep, exclusions: readonly { name: string }[]): void {
  const rejected = sweep.rejected()
  printCounts('Features that the programs exercised', [...sweep.features])
  printCounts(
    'Seeds that match each exclusion',
    exclusions.map(({ name }) => [name, countSeeds(sweep.regressions.filter(({ exclusion }) => exclusion === name))]),
  )
  for (const each of rejected) if (each.exclusion !== undefined) console.log(describeRegression(each))
  const titles = new Set(rejected.map(({ title }) => title))
  printCounts(
    'Seeds with each regression',
    [...titles].map((name) => [name, countSeeds(rejected.filter(({ title }) => title === name))]),
  )
  console.log(`\n${condition}, a release did better in ${countSeeds(rejected)} of ${to - from + 1} seeds.`)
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
