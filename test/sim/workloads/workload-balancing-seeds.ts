/**
 * Runs a range of generated workloads with the default policy and with `least-pending`, and prints the workloads that
 * are worse and the totals: `npm run sim -- balancing 1 100`. With a single seed, it prints a timeline of both runs.
 * The totals are counts, so the totals of two ranges can be added.
 *
 * `--all` prints every workload. `--control` replaces the default policy by `least-pending` with other random numbers
 * in the nodes, which shows how many workloads are worse by chance. `--repeat N` runs each worse workload N more times
 * with other random numbers in the nodes, and prints whether it is also worse in the total of those runs.
 */
import { parseArgs } from 'node:util'
import { type FleetWorkload, generateFleetWorkload } from './workload-fleet-plan.ts'
import { describeWorkload, timeline } from './workload-report.ts'
import { type Outcome, runWorkload } from './workload-run.ts'
import { type BalancingTally, exceedsByOnePoint, tallyBalancing } from './workload-verdict.ts'

Error.stackTraceLimit = 0 // stack traces of timeout errors would only slow the simulation down
const { values, positionals } = parseArgs({
  options: { all: { type: 'boolean' }, control: { type: 'boolean' }, repeat: { type: 'string', default: '0' } },
  allowPositionals: true,
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || to < from)
  throw new Error(`expected a first and a last seed, such as 1 100, got ${positionals.join(' ')}`)
const repeat = Number(values.repeat)
if (!Number.isInteger(repeat) || repeat < 0) throw new Error(`--repeat must be a whole number, got ${values.repeat}`)

const BASELINE = { call: { policy: 'least-pending' } } as const
const name = values.control === true ? 'control' : 'default'
const percent = (count: number, all: number): string => `${((100 * count) / Math.max(1, all)).toFixed(1)} %`
const describe = ({ calls, failed, empty, leftZone }: BalancingTally): string =>
  `${failed} of ${calls} failed (${percent(failed, calls)}), ${empty} empty, ${leftZone} left their zone`
const sum = (tallies: BalancingTally[]): BalancingTally => {
  const total = (field: keyof BalancingTally): number => tallies.reduce((all, each) => all + each[field], 0)
  return {
    calls: total('calls'),
    failed: total('failed'),
    empty: total('empty'),
    duplicated: total('duplicated'),
    leftZone: total('leftZone'),
  }
}

/** Runs both policies. Each round has the same requests, and other random numbers in the nodes. */
async function runBoth(workload: FleetWorkload, round: number): Promise<[own: Outcome[], baseline: Outcome[]]> {
  const networkSeed = workload.seed + 1_000_000 * round
  const own = values.control === true ? { ...BASELINE, networkSeed: ~networkSeed } : { networkSeed }
  return [await runWorkload(workload, own), await runWorkload(workload, { ...BASELINE, networkSeed })]
}

let confirmed = 0
const results: { own: BalancingTally; baseline: BalancingTally; verdict: string; mayNotDuplicate: boolean }[] = []
for (let seed = from; seed <= to; seed++) {
  const workload = generateFleetWorkload(seed)
  const [outcomes, baselineOutcomes] = await runBoth(workload, 0)
  if (from === to) console.log(timeline(workload, { [name]: outcomes, 'least-pending': baselineOutcomes }))
  const [own, baseline] = [tallyBalancing(outcomes), tallyBalancing(baselineOutcomes)]
  const isBetter = exceedsByOnePoint('failed', baseline, own)
  const verdict = exceedsByOnePoint('failed', own, baseline) ? 'worse' : isBetter ? 'better' : 'equal'
  // Only idempotent calls count, because the other calls are never repeated and would dilute the share.
  const { fleet, repeats } = workload
  const mayNotDuplicate = fleet.failures.length === 0 && fleet.isIdempotent && repeats === 'default'
  results.push({ own, baseline, verdict, mayNotDuplicate })
  const remarks = [
    ...(mayNotDuplicate && 100 * own.duplicated >= own.calls ? [`${own.duplicated} duplicated`] : []),
    ...(exceedsByOnePoint('empty', own, baseline) ? ['more empty answers'] : []),
  ]
  if (verdict === 'worse' && repeat > 0) {
    const rounds: [Outcome[], Outcome[]][] = []
    while (rounds.length < repeat) rounds.push(await runBoth(workload, rounds.length + 1))
    const again = tallyBalancing(rounds.flatMap((each) => each[0]))
    const baselineAgain = tallyBalancing(rounds.flatMap((each) => each[1]))
    const isConfirmed = exceedsByOnePoint('failed', again, baselineAgain)
    if (isConfirmed) confirmed++
    const shares = [again, baselineAgain].map(({ failed, calls }) => percent(failed, calls))
    remarks.unshift(`${isConfirmed ? 'confirmed' : 'not confirmed'} (${shares.join(' against ')})`)
  }
  if (verdict === 'worse' || remarks.length > 0 || values.all === true || from === to)
    console.log(
      `seed ${seed} ${[verdict, ...remarks].join(', ')}: ${name} ${describe(own)}; least-pending ${describe(baseline)}; ${describeWorkload(workload)}`,
    )
}

const count = (wanted: string): number => results.filter(({ verdict }) => verdict === wanted).length
const healthy = results.filter(({ mayNotDuplicate }) => mayNotDuplicate).map(({ own }) => own)
const { duplicated, calls } = sum(healthy)
console.log(`seeds ${from} to ${to}: ${count('better')} better, ${count('worse')} worse`)
if (repeat > 0) console.log(`also worse in ${repeat} further runs: ${confirmed}`)
console.log(`${name}: ${describe(sum(results.map(({ own }) => own)))}`)
console.log(`least-pending: ${describe(sum(results.map(({ baseline }) => baseline)))}`)
console.log(
  `duplicated: ${duplicated} of ${calls} idempotent calls in ${healthy.length} workloads without a failure, hedging or retries (${percent(duplicated, calls)}, target: under 1 %)`,
)
process.exitCode = calls > 0 && 100 * duplicated >= calls ? 1 : 0
