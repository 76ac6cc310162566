/**
 * Compares workloads with affinity keys on the working tree and on a release whose load shedding ignores keys:
 * `npm run sim -- hot-keys 1 300`. It prints the harmed workloads and the totals, and exits with 1 if it misses a target.
 */
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { importBuild } from '../releases/builds.ts'
import { generateKeyWorkload, KEY_PATTERNS } from './workload-key-plan.ts'
import { HOT_KEY, type KeyResult, runKeyWorkload } from './workload-key-run.ts'

const BASELINE = '1.5.0'
const IDLE_FAILURE_SHARE_MAX = 0.01
/** A workload is harmed if it loses more than this share of its successes. */
const LOSS_SHARE_MAX = 0.02
const HARMED_SHARE_MAX = 0.03
/** One workload in this many also runs without keys. The number has no common factor with the 25 kinds of workload. */
const UNKEYED_INTERVAL = 6

const countServed = (results: readonly KeyResult[]): number => results.filter(({ error }) => !error).length
const percent = (share: number): string => `${(100 * share).toFixed(2)} %`

Error.stackTraceLimit = 0 // Stack traces would only slow the simulation down.
const { values, positionals } = parseArgs({ options: { all: { type: 'boolean' } }, allowPositionals: true })
const [first = 1, last = first] = positionals.map(Number)
if (!Number.isInteger(first) || !Number.isInteger(last) || last < first)
  throw new Error(`expected a first and a last seed, such as 1 300, got ${positionals.join(' ')}`)
process.exitCode = (await judgeKeys(first, last, values.all === true || first === last)) ? 0 : 1

/** Prints the results, and returns whether they meet the targets. */
async function judgeKeys(from: number, to: number, printsAll: boolean): Promise<boolean> {
  const createCurrent = (await importBuild()).shoal.createTestNetwork
  const createBaseline = (await importBuild(BASELINE)).shoal.createTestNetwork
  const runs: { pattern: string; current: KeyResult[]; baseline: KeyResult[]; loss: number }[] = []
  const unkeyed = { total: 0, changed: 0 }
  for (let seed = from; seed <= to; seed++) {
    const workload = generateKeyWorkload(seed)
    const current = await runKeyWorkload(createCurrent, workload)
    const baseline = await runKeyWorkload(createBaseline, workload)
    const loss = 1 - countServed(current) / countServed(baseline)
    runs.push({ pattern: workload.pattern, current, baseline, loss })
    if (printsAll || loss > LOSS_SHARE_MAX) console.log(`${compare(current, baseline)}: ${JSON.stringify(workload)}`)
    if (seed % UNKEYED_INTERVAL !== 0) continue
    const expected = await runKeyWorkload(createBaseline, workload, false)
    unkeyed.total++
    if (!isDeepStrictEqual(await runKeyWorkload(createCurrent, workload, false), expected)) unkeyed.changed++
  }

  const resultsOf = (pattern: string, build: 'current' | 'baseline'): KeyResult[] =>
    runs.filter((run) => run.pattern === pattern).flatMap((run) => run[build])
  for (const pattern of KEY_PATTERNS)
    console.log(`${pattern}: ${compare(resultsOf(pattern, 'current'), resultsOf(pattern, 'baseline'))}`)
  const idleFailures = (build: 'current' | 'baseline'): number => {
    const idle = resultsOf('hot lock', build).filter(({ key }) => key !== HOT_KEY)
    return (idle.length - countServed(idle)) / Math.max(1, idle.length)
  }
  const harmed = runs.filter(({ loss }) => loss > LOSS_SHARE_MAX).length
  const worst = Math.max(0, ...runs.map(({ loss }) => loss))
  console.log(
    `Beside a hot lock, ${percent(idleFailures('current'))} of the idle keys' calls fail, and ${percent(idleFailures('baseline'))} on ${BASELINE}.`,
  )
  console.log(
    `${harmed} of ${runs.length} workloads lose over ${percent(LOSS_SHARE_MAX)} of their successes. The worst loses ${percent(worst)}.`,
  )
  console.log(
    `Without keys, ${unkeyed.changed} of ${unkeyed.total} workloads differ in the result or latency of a call.`,
  )
  if (unkeyed.changed > 0 || harmed > HARMED_SHARE_MAX * runs.length) return false
  return idleFailures('current') <= IDLE_FAILURE_SHARE_MAX
}

function compare(current: readonly KeyResult[], baseline: readonly KeyResult[]): string {
  return `${countServed(current)} of ${current.length} calls succeed, and ${countServed(baseline)} on ${BASELINE}`
}
