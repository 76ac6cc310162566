/**
 * Runs a range of seeds of the `shoal/once` simulation, and prints the problems and totals: `npm run sim -- once 1 2000`.
 * With a single seed, it prints every step.
 */
import { COUNTED, emptyCounts, simulateOnce } from './once-scenario.ts'

Error.stackTraceLimit = 0 // stack traces of timeout errors would only slow the simulation down
const [from = 1, to = from] = process.argv.slice(2).map(Number)
const totals = { seeds: 0, wrong: 0, ...emptyCounts() }
for (let seed = from; seed <= to; seed++) {
  const { problems, counts } = await simulateOnce(seed, from === to ? console.log : undefined).catch(
    (error: Error) => ({
      problems: [error.message],
      counts: emptyCounts(),
    }),
  )
  totals.seeds++
  for (const name of COUNTED) totals[name] += counts[name]
  if (problems.length > 0) totals.wrong++
  for (const problem of problems) console.log(`seed ${seed}: ${problem}`)
  if (seed % 100 === 0 || seed === to) console.log(JSON.stringify(totals))
}
process.exitCode = totals.wrong > 0 ? 1 : 0
