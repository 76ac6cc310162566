/**
 * Runs a range of seeds of the simulation of lost events and one-way calls, and prints the failures and how often each
 * outcome occurred. `npm run sim -- losses 1 500` bundles this file and runs it. A single seed prints every step. The exit
 * code is 1 if a seed failed.
 */
import { checkHistory, type Verdict } from './losses-ledger.ts'
import { simulateLosses } from './losses-scenario.ts'

const [from = 1, to = from] = process.argv.slice(2).map(Number)
if (from < to) Error.stackTraceLimit = 0 // stack traces of handler errors would only slow the simulation down
const totals: Record<string, { times: number; seeds: number }> = {}
let failed = 0
for (let seed = from; seed <= to; seed++) {
  const { problems, outcomes } = await simulateLosses(seed, from === to ? console.log : undefined).then(
    checkHistory,
    (error: unknown): Verdict => ({ problems: [String(error)], outcomes: {} }),
  )
  for (const [outcome, count] of Object.entries(outcomes)) {
    const { times = 0, seeds = 0 } = totals[outcome] ?? {}
    totals[outcome] = { times: times + count, seeds: seeds + 1 }
  }
  if (problems.length === 0) continue
  failed++
  console.log(`seed ${seed}: ${problems.length} problems: ${problems.slice(0, from === to ? 50 : 2).join('; ')}`)
}
console.table(Object.fromEntries(Object.entries(totals).sort()))
console.log(`seeds ${from} to ${to}: ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
