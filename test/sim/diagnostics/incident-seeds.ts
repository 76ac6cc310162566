/**
 * Prints how often the service map and `doctor` name the injected fault first: `npm run sim -- incidents 1 300`. Each
 * seed runs one cluster of services and one pool of build runners.
 *
 * The simulation leaves out the event loop utilization, the UDP probes and five other checks of `doctor`. In rare
 * healthy runs, the map takes a few invalid calls in a row for a changed schema.
 */
import { combined, type Incident, isRight, simulateIncident } from './incident-scenario.ts'
import { isRightForPool, type PoolIncident, simulatePool } from './pool-scenario.ts'

Error.stackTraceLimit = 0 // stack traces would only slow the simulation down
const [from = 1, to = from] = process.argv.slice(2).map(Number)
const runs: Incident[] = []
const pools: { fault: string; map: boolean; doctor: boolean }[] = []
for (let seed = from; seed <= to; seed++) {
  const print = (run: Incident | PoolIncident, tool: 'map' | 'doctor'): void =>
    console.log(`seed ${seed}, ${run.fault} (${run.culprit ?? 'healthy'}), ${tool}: ${run[tool]?.text ?? 'no cause'}`)
  const [run, pool] = [await simulateIncident(seed), await simulatePool(seed)]
  runs.push(run)
  pools.push({ fault: pool.fault, map: isRightForPool(pool, pool.map), doctor: isRightForPool(pool, pool.doctor) })
  for (const tool of ['map', 'doctor'] as const) {
    if (from === to || !isRight(run, run[tool])) print(run, tool)
    if (from === to || !isRightForPool(pool, pool[tool])) print(pool, tool)
  }
}

const namesCulprit = (run: Incident): boolean =>
  [run.culprit, run.accomplice].some((name) => name !== undefined && name === combined(run)?.name)
const scoreOf = (some: readonly Incident[]) => ({
  runs: some.length,
  map: some.filter((run) => isRight(run, run.map)).length,
  doctor: some.filter((run) => isRight(run, run.doctor)).length,
  either: some.filter((run) => isRight(run, run.map) || isRight(run, run.doctor)).length,
  combined: some.filter((run) => isRight(run, combined(run))).length,
  service: some.filter(namesCulprit).length,
})
const scoreFor = (fault: string) => scoreOf(runs.filter((run) => run.fault === fault))
const incidents = scoreOf(runs.filter(({ culprit }) => culprit !== undefined))
const healthy = scoreOf(runs.filter(({ culprit }) => culprit === undefined))
console.table({ ...Object.fromEntries(runs.map(({ fault }) => [fault, scoreFor(fault)])), incidents })
const poolScoreFor = (fault: string) => {
  const some = pools.filter((pool) => pool.fault === fault)
  return {
    runs: some.length,
    map: some.filter(({ map }) => map).length,
    doctor: some.filter(({ doctor }) => doctor).length,
  }
}
console.table(Object.fromEntries(pools.map(({ fault }) => [fault, poolScoreFor(fault)])))
const isGood = incidents.combined >= 0.9 * incidents.runs && healthy.combined === healthy.runs
process.exitCode = isGood && pools.every(({ map, doctor }) => map && doctor) ? 0 : 1
