/**
 * Runs a range of seeds of the application simulation, and prints the problems and the counters:
 * `npm run sim -- app 1 1000`. With a single seed, it prints the application and every step.
 * `--bursts` adds limited bandwidth, bursts of events and a recovery check.
 * `--dependencies` runs services that depend on a sick service instead, and takes `--defaults` and `--candidate VERSION`.
 */

import { parseArgs } from 'node:util'
import { sweepDependencies } from '../dependencies/sweep.ts'
import { addCounts, emptyCounts } from './app-counters.ts'
import { simulateApp } from './app-scenario.ts'

Error.stackTraceLimit = 0 // stack traces of timeout errors would only slow the simulation down
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    bursts: { type: 'boolean' },
    dependencies: { type: 'boolean' },
    defaults: { type: 'boolean' },
    candidate: { type: 'string' },
  },
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || from > to)
  throw new Error(`'${positionals.join(' ')}' is not a range of seeds: pass two integers, such as 1 300`)
if (values.dependencies && values.bursts) throw new Error('--bursts cannot be combined with --dependencies')
if (!values.dependencies && (values.defaults || values.candidate !== undefined))
  throw new Error('--defaults and --candidate need --dependencies')

const hasPassed = values.dependencies ? await sweepDependencies(from, to, values) : await sweepGuarantees()
process.exitCode = hasPassed ? 0 : 1

async function sweepGuarantees(): Promise<boolean> {
  const totals = emptyCounts()
  let wrong = 0
  for (let seed = from; seed <= to; seed++) {
    const { problems, counts } = await simulateApp(seed, {
      log: from === to ? console.log : undefined,
      hasBursts: values.bursts,
    })
    addCounts(totals, counts)
    if (problems.length > 0) wrong++
    for (const problem of problems) console.log(`seed ${seed}: ${problem}`)
    if (seed % 100 === 0 || seed === to) console.log(`seeds ${from} to ${seed}: ${wrong} with problems`)
  }
  console.log(totals)
  return wrong === 0
}
