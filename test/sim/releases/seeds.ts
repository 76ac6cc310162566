/**
 * Runs generated programs on released builds and on a candidate, and prints whatever a release did better.
 * `npm run sim:releases -- 1 300` compares the working tree with 1.0.0 and every later release. `--release COMMIT`,
 * which can be repeated, and `--candidate COMMIT` choose other builds. A single seed prints its program and the details.
 * The exit code is 1 if a regression is not excluded.
 */
import { inspect, parseArgs } from 'node:util'
import { DEFAULT_RELEASES, importBuild } from './builds.js'
import { EXCLUSIONS } from './exclusions.js'
import { generateProgram } from './generate.js'
import { describeRegression, type Regression, Sweep } from './sweep.js'

const DETAILS_MAX = 10

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { release: { type: 'string', multiple: true }, candidate: { type: 'string' } },
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || from > to)
  throw new Error(`'${positionals.join(' ')}' is not a range of seeds: pass two integers, such as 1 300`)

const releases = []
for (const commit of values.release ?? DEFAULT_RELEASES) releases.push(await importBuild(commit))
const sweep = new Sweep(releases, await importBuild(values.candidate))

Error.stackTraceLimit = 0 // Stack traces of provoked errors would only slow the simulation down.
if (from === to) console.log(inspect(generateProgram(from), { depth: null, breakLength: 200 }))
for (let seed = from; seed <= to; seed++) {
  const regressions = await sweep.runSeed(seed)
  if (from === to) regressions.forEach(printDetails)
  else for (const each of regressions) if (each.exclusion === undefined) console.log(describeRegression(each))
}

const rejected = sweep.rejected()
printCounts('Features that the programs exercised', [...sweep.features])
printCounts('Operations that failed on a release', [...sweep.releaseFailures])
printCounts(
  'Seeds that match each exclusion',
  EXCLUSIONS.map(({ name }) => [name, countSeeds(sweep.regressions.filter(({ exclusion }) => exclusion === name))]),
)
for (const each of rejected) if (each.exclusion !== undefined) console.log(describeRegression(each))
const titles = new Set(rejected.map(({ title }) => title))
printCounts(
  'Seeds with each regression',
  [...titles].map((name) => [name, countSeeds(rejected.filter(({ title }) => title === name))]),
)
console.log(`\nA release did better in ${countSeeds(rejected)} of ${to - from + 1} seeds.`)
process.exitCode = rejected.length === 0 ? 0 : 1

function countSeeds(regressions: readonly Regression[]): number {
  return new Set(regressions.map(({ seed }) => seed)).size
}

function printDetails({ release, title, exclusion, details }: Regression): void {
  console.log(`\nCompared with ${release}: ${details.length} × ${title}${exclusion ? `, matches '${exclusion}'` : ''}`)
  for (const detail of details.slice(0, DETAILS_MAX)) console.log(`  ${detail}`)
}

function printCounts(heading: string, counts: [string, number][]): void {
  if (counts.length > 0) console.log(`\n${heading}:`)
  for (const [name, count] of counts.sort()) console.log(`${String(count).padStart(9)}  ${name}`)
}
