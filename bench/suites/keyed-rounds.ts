/** The processes, the alternating rounds and the ratios that all parts of the `keyed` suite use. */
import type { ManagedProcess } from '../../harness/process.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Sample } from '../lib/suite.ts'
import type { KeyedRequests } from '../workers/keyed.ts'

export interface Pair {
  readonly server: ManagedProcess<KeyedRequests>
  readonly caller: ManagedProcess<KeyedRequests>
}

type Plan = Record<'turnMs' | 'warmUpRounds' | 'driverWarmUpMs' | 'backlogsMs', number>
type RecordRow = (row: string, unit: string, rounds: readonly [number, number][], target?: number) => void

export function planOf({ quick }: { readonly quick: boolean }): Plan {
  return quick
    ? { turnMs: 100, warmUpRounds: 1, driverWarmUpMs: 0, backlogsMs: 20_000 }
    : { turnMs: 1_000, warmUpRounds: 2, driverWarmUpMs: 8_000, backlogsMs: 340_000 }
}

/** Starts `count` servers, each with its own caller, and kills them after `measure`. */
export async function withPairs(
  bench: Bench,
  count: number,
  measure: (...pairs: Pair[]) => Promise<void>,
): Promise<void> {
  const file = await bench.program('keyed')
  const start = async (): Promise<Pair> => {
    const server = bench.owner.fork<KeyedRequests>(file, { name: 'server', execArgv: ['--expose-gc'] })
    return { server, caller: bench.owner.fork(file, { name: 'caller', args: [await server.request('address')] }) }
  }
  const pairs = await Promise.all(Array.from({ length: count }, start))
  try {
    await Promise.all(pairs.map(({ caller }) => caller.request('address'))) // A caller answers once it has joined.
    await measure(...pairs)
  } finally {
    await Promise.all(pairs.flatMap(({ server, caller }) => [server.kill(), caller.kill()]))
  }
}

/** Runs every turn once per round, and reverses their order after each round. Returns the rounds after the warm-up. */
export async function alternate<Name extends string, Value>(
  bench: Bench,
  what: string,
  turns: Record<Name, (ms: number) => Promise<Value>>,
): Promise<Record<Name, Value>[]> {
  const { turnMs, warmUpRounds } = planOf(bench.options)
  const names = Object.keys(turns) as Name[]
  const rounds: Record<Name, Value>[] = []
  for (let round = -warmUpRounds; round < bench.options.repeats; round++) {
    bench.step(`${what}: ${round < 0 ? 'warming up' : `round ${round + 1}`}`)
    const results = {} as Record<Name, Value>
    for (const name of names.reverse()) results[name] = await turns[name](turnMs)
    if (round >= 0) rounds.push(results)
  }
  return rounds
}

/** Returns a function that records one row with two columns and their ratio, and checks the median ratio. */
export function comparison(
  bench: Bench,
  table: string,
  columns: readonly [string, string],
  better: Sample['better'],
): RecordRow {
  return (row, unit, rounds, target) => {
    for (const [first, second] of rounds) {
      bench.record({ table, row, better, column: columns[0], unit, value: first })
      bench.record({ table, row, better, column: columns[1], unit, value: second })
      bench.record({ table, row, better, column: 'ratio', unit: '×', value: first / second })
    }
    const { median } = summarize(rounds.map(([first, second]) => first / second))
    if (target !== undefined && (better === 'higher' ? median < target : median > target))
      bench.missTarget(`${table}, ${row}: the ratio is ${median.toFixed(2)} (target: ${target} or ${better})`)
  }
}
