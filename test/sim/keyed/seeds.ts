/**
 * Runs a range of seeds of the `shoal/keyed` simulation: `npm run sim -- keyed 1 1000`. A single seed prints every step.
 * The exit code is 1 if a seed fails, or if a range never produces one of the required faults and outcomes.
 */
import { Counters } from './counters.ts'
import { simulateKeyed } from './scenario.ts'

const [from = 1, to = from] = process.argv.slice(2).map(Number)
const isSweep = from !== to
if (isSweep) Error.stackTraceLimit = 0 // Stack traces would only slow the simulation down.
const counters = new Counters()
let failed = 0
for (let seed = from; seed <= to; seed++) {
  const problems = await simulateKeyed(seed, counters, isSweep ? undefined : console.log)
  if (problems.length > 0) failed++
  for (const problem of isSweep ? problems.slice(0, 1) : problems)
    console.log(`npm run sim -- keyed ${seed}: ${problem}`)
  if (seed % 100 === 0 && seed < to) console.log(`seeds ${from} to ${seed}: ${failed} failed`)
}
console.table(Object.fromEntries(Object.entries(counters.totals).sort()))
console.log(`seeds ${from} to ${to}: ${failed} failed`)
const missing = isSweep ? counters.missing() : []
if (missing.length > 0)
  console.log(`These faults and outcomes never occurred, so run more seeds: ${missing.join('; ')}`)
process.exitCode = failed + missing.length === 0 ? 0 : 1
