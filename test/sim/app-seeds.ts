/**
 * Runs a range of seeds of the application simulation, and prints the problems and the counters:
 * `npm run sim:app -- 1 1000`. With a single seed, it prints the application and every step.
 */
import { addCounts, emptyCounts } from './app-counters.js'
import { simulateApp } from './app-scenario.js'

Error.stackTraceLimit = 0 // stack traces of timeout errors would only slow the simulation down
const [from = 1, to = from] = process.argv.slice(2).map(Number)
const totals = emptyCounts()
let wrong = 0
for (let seed = from; seed <= to; seed++) {
  const { problems, counts } = await simulateApp(seed, { log: from === to ? console.log : undefined })
  addCounts(totals, counts)
  if (problems.length > 0) wrong++
  for (const problem of problems) console.log(`seed ${seed}: ${problem}`)
  if (seed % 100 === 0 || seed === to) console.log(`seeds ${from} to ${seed}: ${wrong} with problems`)
}
console.log(totals)
process.exitCode = wrong > 0 ? 1 : 0
