/**
 * Runs a range of seeds of the deploy simulation of events, and prints the failures and totals. `npm run sim -- events
 * 1 2000` bundles this file and runs it. The exit code is 1 if a seed failed. `--bursts` adds limited bandwidth, bursts
 * of events and a recovery check.
 */

import { parseArgs } from 'node:util'
import { type DeployCounts, noCounts, simulateDeploys } from './events-deploy-scenario.ts'

Error.stackTraceLimit = 0 // stack traces of handler errors would only slow the simulation down
const { values, positionals } = parseArgs({ allowPositionals: true, options: { bursts: { type: 'boolean' } } })
const [from = 1, to = from] = positionals.map(Number)
const totals = noCounts()
let failed = 0
for (let seed = from; seed <= to; seed++) {
  const { problems, counts } = await simulateDeploys(seed, values.bursts).catch((error: unknown) => ({
    problems: [String(error)],
    counts: noCounts(),
  }))
  for (const name of Object.keys(totals) as (keyof DeployCounts)[]) totals[name] += counts[name]
  if (problems.length > 0) {
    failed++
    console.log(`seed ${seed}: ${problems.length} problems: ${problems.slice(0, 3).join('; ')}`)
  }
  if (seed % 100 === 0 || seed === to) console.log(`seeds ${from} to ${seed}: ${failed} failed`, JSON.stringify(totals))
}
process.exitCode = failed === 0 ? 0 : 1
