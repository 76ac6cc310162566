/**
 * Runs a range of generated workloads with the defaults and with `loadShedding: false`, and prints the harmed workloads
 * and the totals: `npm run sim -- shedding 1 100`. With a single seed, it prints a timeline of both runs.
 * It exits with code 1 if load shedding still refuses calls long after an overload has ended.
 *
 * `--all` prints every workload. `--cache FILE` keeps the results of the runs without load shedding in a file. Delete
 * the file after a change that can affect those runs. `--basic` leaves out impatient callers and long surges.
 * `--batches` runs workloads with low-priority batches instead (`workload-batch-report.ts`), and `--length 10` makes
 * those batches ten times as long.
 *
 * Under a lasting overload, shedding keeps the median latency low, but the slowest tenth of the answers can still take
 * most of their timeout.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { quantile } from '../quantile.ts'
import { judgeBatches } from './workload-batch-report.ts'
import { generateVariedWorkload, generateWorkload } from './workload-plan.ts'
import { countEach, describeTally, describeWorkload, dimensionsOf, timeline } from './workload-report.ts'
import { runWorkload } from './workload-run.ts'
import { judge, type Tally, tally, type Verdict } from './workload-verdict.ts'

Error.stackTraceLimit = 0 // stack traces of timeout errors would only slow the simulation down
const { values, positionals } = parseArgs({
  options: {
    basic: { type: 'boolean' },
    all: { type: 'boolean' },
    cache: { type: 'string' },
    batches: { type: 'boolean' },
    length: { type: 'string', default: '1' },
  },
  allowPositionals: true,
})
const [from = 1, to = from] = positionals.map(Number)
if (!Number.isInteger(from) || !Number.isInteger(to) || to < from)
  throw new Error(`expected a first and a last seed, such as 1 100, got ${positionals.join(' ')}`)

if (values.batches === true) {
  const length = Number(values.length)
  if (!(length > 0)) throw new Error(`expected a positive --length, such as 10, got ${values.length}`)
  process.exit((await judgeBatches(from, to, values.all === true || from === to, length)) ? 0 : 1)
}

const OFF = { node: { loadShedding: false } }
/** The key is the whole workload, so that a change to the generator makes no entry stale. */
const cache: Record<string, Tally> =
  values.cache !== undefined && existsSync(values.cache) ? JSON.parse(readFileSync(values.cache, 'utf8')) : {}
const results: { on: Tally; off: Tally; timeoutMs: number; verdict: Verdict; dimensions: Record<string, string[]> }[] =
  []

for (let seed = from; seed <= to; seed++) {
  const workload = values.basic === true ? generateWorkload(seed) : generateVariedWorkload(seed)
  const key = JSON.stringify(workload)
  const outcomes = await runWorkload(workload, {})
  let off = from === to ? undefined : cache[key]
  if (off === undefined) {
    const baseline = await runWorkload(workload, OFF)
    if (from === to) console.log(timeline(workload, { defaults: outcomes, off: baseline }))
    off = tally(workload, baseline)
    cache[key] = off
  }
  const on = tally(workload, outcomes)
  const verdict = judge(on, off)
  results.push({ on, off, timeoutMs: workload.timeoutMs, verdict, dimensions: dimensionsOf(workload) })
  if (verdict.startsWith('harmed') || values.all === true || from === to)
    console.log(
      `seed ${seed} ${verdict}: defaults ${describeTally(on)}; off ${describeTally(off)}; ${describeWorkload(workload)}`,
    )
}
if (values.cache !== undefined) writeFileSync(values.cache, JSON.stringify(cache))

const count = (wanted: Verdict): number => results.filter(({ verdict }) => verdict === wanted).length
const total = (run: 'on' | 'off', field: keyof Tally): number =>
  results.reduce((sum, each) => sum + each[run][field], 0)
const forGood = count('harmed for good')
const harmed = count('harmed') + forGood
const [failed, failedOff] = [total('on', 'failed'), total('off', 'failed')]
if (from < to) {
  for (const name of Object.keys(results[0]?.dimensions ?? {}))
    console.log(`${name.padEnd(13)}${countEach(results.flatMap(({ dimensions }) => dimensions[name] ?? []))}`)
  console.log(`seeds ${from} to ${to}: ${count('helped')} helped, ${harmed} harmed`)
  console.log(`harmed for good: ${forGood} (target: 0)`)
  console.log(`answered: ${total('on', 'answered')} with the defaults, ${total('off', 'answered')} with off`)
  const overloaded = results.filter(({ off }) => 10 * off.failed > off.answered + off.failed)
  for (const [name, field] of [
    ['median', 'medianMs'],
    ['p99', 'p99Ms'],
  ] as const) {
    const percent = (run: 'on' | 'off'): string =>
      quantile(
        overloaded.map((each) => (100 * each[run][field]) / each.timeoutMs),
        0.5,
      ).toFixed(0)
    console.log(
      `typical ${name} latency where off fails over 10 %: ${percent('on')} % of the timeout with the defaults, ${percent('off')} % with off`,
    )
  }
  const ratio = failedOff === 0 ? 'none' : (failed / failedOff).toFixed(3)
  console.log(`failed: ${failed} with the defaults, ${failedOff} with off, ratio ${ratio}`)
}
process.exitCode = forGood > 0 ? 1 : 0
