/** Prints the summary of a range of seeds, and the details of a single seed. */
import { type Comparison, compare, QUICK_SEEDS_TARGET, type SeedResult, SUCCESS_TARGET, totalsOf } from './checker.ts'
import { generateProgram } from './generate.ts'
import { type Call, type Dependency, featuresOf, GROUPS, type Group } from './program.ts'

const WORST_SEEDS_MAX = 8

export function printSummary(results: readonly SeedResult[]): void {
  console.log('\nSeeds with each feature:')
  printCounts(results.flatMap(({ seed }) => featuresOf(generateProgram(seed))))
  for (const group of GROUPS) if (group !== 'dependent') printWorstSeeds(results, group)

  const rows = GROUPS.map((group) => {
    const { calls, failed, seeds, quickSeeds } = totalsOf(results, group)
    const shares = { succeeded: percent(calls - failed, calls), 'seeds with p99 ≤ 2×': percent(quickSeeds, seeds) }
    return [group, { calls, failed, seeds, ...shares }]
  })
  console.log('\nCalls during the fault, by their relation to the sick service:')
  console.table(Object.fromEntries(rows))
  console.log(
    `Targets for unrelated calls: ${percent(SUCCESS_TARGET, 1)} succeed, ` +
      `and their p99 is at most twice that without the fault in ${percent(QUICK_SEEDS_TARGET, 1)} of the seeds.`,
  )
}

export function printDetails(result: SeedResult): void {
  const { services, methods, traffic } = generateProgram(result.seed)
  console.log(describeSeed(result.seed))
  console.table(services)
  console.table(methods.map(({ service, dependencies, ...rest }) => ({ service: service.name, ...rest })))
  for (const each of traffic) console.log(`web calls ${describeCall(each)}`)
  for (const { service, name, dependencies } of methods)
    for (const each of dependencies) console.log(`${service.name}.${name} calls ${describeCall(each)}`)

  const names = [...new Set(result.withFault.map(({ method }) => method))]
  const rows = GROUPS.flatMap((group) => names.map((name) => ({ group, name, ...compare(result, group, name) })))
  console.table(rows.filter(({ calls }) => calls > 0).map(roundLatencies))
  console.log('Errors during the fault:')
  printCounts(result.withFault.flatMap(({ group, method, error }) => (error ? [`${group}, ${method}: ${error}`] : [])))
}

function printWorstSeeds(results: readonly SeedResult[], group: Group): void {
  // A fallback comes only after a timeout, and a failover repeats the work, so these groups are expected to be slower.
  const mustBeQuick = group === 'unrelated' || group === 'cache hit'
  const harmed = results
    .map((result) => ({ seed: result.seed, ...compare(result, group) }))
    .filter(({ failed, isQuick }) => failed > 0 || (mustBeQuick && !isQuick))
    .sort((a, b) => b.failed - a.failed || b.p99Ms / b.usualP99Ms - a.p99Ms / a.usualP99Ms)
  if (harmed.length > 0) console.log(`\nThe worst of ${harmed.length} seeds that harm the group '${group}':`)
  for (const { seed, calls, failed, p99Ms, usualP99Ms } of harmed.slice(0, WORST_SEEDS_MAX).map(roundLatencies))
    console.log(`  ${describeSeed(seed)}: ${failed} of ${calls} failed, p99 ${p99Ms} ms instead of ${usualP99Ms} ms`)
}

function describeSeed(seed: number): string {
  const { shape, sick, fault } = generateProgram(seed)
  return `seed ${seed} (${shape}, ${sick.name}: ${fault})`
}

function describeCall({ method, ...options }: Call | Dependency): string {
  return `${method.service.name}.${method.name} ${JSON.stringify(options)}`
}

function roundLatencies<Row extends Comparison>(row: Row): Row {
  return { ...row, p99Ms: Math.round(row.p99Ms), usualP99Ms: Math.round(row.usualP99Ms) }
}

function printCounts(names: readonly string[]): void {
  for (const name of new Set(names.toSorted()))
    console.log(`${String(names.filter((each) => each === name).length).padStart(7)}  ${name}`)
}

function percent(part: number, whole: number): string {
  return whole === 0 ? '-' : `${Number(((100 * part) / whole).toFixed(3))}%`
}
