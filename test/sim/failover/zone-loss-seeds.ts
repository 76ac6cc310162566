/**
 * Runs a range of seeds of the zone loss simulation, and prints the failures and totals. `npm run sim -- zones 1 300`
 * bundles this file and runs it. The exit code is 1 if a seed failed.
 *
 * With packet loss and stalls, a live node can be declared dead if it is already suspected when a verdict arrives just
 * after a partition. `known-weaknesses.release.full.test.ts` reproduces that.
 */
import { parseArgs } from 'node:util'
import { isDisturbed, planZoneLoss, type ZoneLossPlan } from './zone-loss-plan.ts'
import { simulateZoneLoss } from './zone-loss-scenario.ts'
import { problemsOf, summarize, type ZoneLossRun } from './zone-loss-verdict.ts'

Error.stackTraceLimit = 0 // Stack traces of failed attempts would only slow the simulation down.
const flag = { type: 'boolean' } as const
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { all: flag, killed: flag, disturbed: flag, undisturbed: flag },
})
const [from = 1, to = from] = positionals.map(Number)
const overrides: Partial<ZoneLossPlan> = values.killed
  ? { isKilled: true, outageMs: Number.POSITIVE_INFINITY, disturbances: {} }
  : {}
const groups: Record<'undisturbed' | 'disturbed', ZoneLossRun[]> = { undisturbed: [], disturbed: [] }
for (let seed = from; seed <= to; seed++) {
  const plan = { ...planZoneLoss(seed), ...overrides }
  if (isDisturbed(plan) ? values.undisturbed : values.disturbed) continue
  const run = { plan, result: await simulateZoneLoss(plan) }
  groups[isDisturbed(plan) ? 'disturbed' : 'undisturbed'].push(run)
  const problems = problemsOf(run)
  if (problems.length > 0) process.exitCode = 1
  if (problems.length > 0 || values.all || from === to) console.log(JSON.stringify(plan), problems.slice(0, 3))
  if (values.all || from === to) console.log(JSON.stringify(summarize([run])))
}
for (const [name, runs] of Object.entries(groups)) if (runs.length > 0) console.log(name, summarize(runs))
