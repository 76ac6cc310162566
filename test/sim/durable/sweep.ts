/** Runs a range of seeds of a simulation in this folder, for its tests and for `npm run sim`. */
import { parseArgs } from 'node:util'
import { type Totals, World } from './world.ts'

export interface DurableSimulation<Bug extends string> {
  /** The name in `npm run sim`. */
  readonly name: string
  /** The planted bugs, each with the rule that must catch it. */
  readonly bugs: Readonly<Record<Bug, { readonly rule: string }>>
  /** The faults and outcomes that a sweep must produce. Without them, the checks would pass and prove little. */
  readonly required: readonly string[]
  /** Returns a function that runs the seed of a world, and adds its problems to that world. */
  prepare(bug?: Bug): Promise<(world: World) => Promise<void>>
}

export interface SweepResult {
  /** Each problem begins with the command that reproduces it. */
  readonly problems: readonly string[]
  readonly totals: Totals
  /** The required faults and outcomes that have never occurred. */
  readonly missing: readonly string[]
}

/** With a planted bug, the sweep reports only the rule of that bug, and ends with the first seed that violates it. */
export async function sweep<Bug extends string>(
  simulation: DurableSimulation<Bug>,
  { from = 1, to, bug }: { readonly from?: number; readonly to: number; readonly bug?: Bug | undefined },
): Promise<SweepResult> {
  const simulate = await simulation.prepare(bug)
  const totals: Totals = {}
  const problems: string[] = []
  for (let seed = from; seed <= to && (bug === undefined || problems.length === 0); seed++) {
    const world = new World(seed, totals)
    await simulate(world).catch((error: unknown) => world.problems.push(String(error)))
    const found = world.problems.filter((each) => bug === undefined || each.includes(`'${simulation.bugs[bug].rule}'`))
    const command = `npm run sim -- ${simulation.name} ${seed}${bug === undefined ? '' : ` --bug ${bug}`}`
    for (const problem of from === to ? found : found.slice(0, 1)) problems.push(`${command}: ${problem}`)
  }
  return { problems, totals, missing: simulation.required.filter((name) => totals[name] === undefined) }
}

/** The exit code is 1 if a seed fails, or if a range never produces one of the required faults and outcomes. */
export async function sweepFromCommandLine<Bug extends string>(simulation: DurableSimulation<Bug>): Promise<void> {
  const { values, positionals } = parseArgs({ options: { bug: { type: 'string' } }, allowPositionals: true })
  const [from = 1, to = from] = positionals.map(Number)
  const bug = values.bug as Bug | undefined
  if (bug !== undefined && !Object.hasOwn(simulation.bugs, bug)) {
    console.error(`There is no bug named '${bug}'. The bugs are ${Object.keys(simulation.bugs).join(', ')}.`)
    process.exitCode = 2
    return
  }
  if (from !== to) Error.stackTraceLimit = 0 // Stack traces would only slow the simulation down.
  const { problems, totals, missing } = await sweep(simulation, { from, to, bug })
  console.table(Object.fromEntries(Object.entries(totals).sort()))
  for (const problem of problems) console.log(problem)
  console.log(`seeds ${from} to ${to}: ${problems.length} problems`)
  const isIncomplete = from !== to && bug === undefined && missing.length > 0
  if (isIncomplete) console.log(`These faults and outcomes never occurred, so run more seeds: ${missing.join('; ')}`)
  process.exitCode = problems.length > 0 || isIncomplete ? 1 : 0
}
