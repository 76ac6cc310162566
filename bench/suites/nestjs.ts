/**
 * The `nestjs` suite. It compares the cost of a request over `shoal/nestjs` and over Nest's own TCP transport. Each
 * transport has a client process and a server process, and the transports take turns.
 */

import type { ManagedProcess } from '../../harness/process.ts'
import { pairsOf } from '../lib/options.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { NestRequests, NestTransport } from '../workers/nestjs.ts'

/** V8 optimizes code by the number of times that it has run, so the warm-up is counted in requests. */
const WARM_UP_REQUESTS = 50_000
/** Limits the warm-up on a slow machine. */
const WARM_UP_ROUNDS_MAX = 15
/** The target for the CPU time of a request, as a multiple of that over Nest's TCP transport. */
const CPU_RATIO_MAX = 1
const TURN_MS = 500
const LOADS = [
  { name: 'one at a time', inFlight: 1 },
  { name: '64 in flight', inFlight: 64 },
]
const QUANTITIES = [
  { key: 'cpuUs', column: 'CPU time' },
  { key: 'elapsedUs', column: 'elapsed time' },
] as const

type Load = (typeof LOADS)[number]

interface Pair {
  readonly server: ManagedProcess<NestRequests>
  readonly client: ManagedProcess<NestRequests>
}

/** The cost of one request. */
interface Cost {
  readonly cpuUs: number
  readonly elapsedUs: number
}

export const nestjsSuite: Suite = {
  name: 'nestjs',
  description: "a request over shoal/nestjs, against Nest's TCP transport",
  plan: (options) => {
    const { pairs, rounds } = pairsOf(options)
    return { steps: pairs * (1 + rounds), seconds: pairs * (17 + 2 * rounds) }
  },
  run: runNestjs,
}

async function runNestjs(bench: Bench): Promise<void> {
  const { pairs, rounds } = pairsOf(bench.options)
  const cpuRatios = new Map<Load, number[]>(LOADS.map((load) => [load, []]))
  for (let pair = 0; pair < pairs; pair++) await compareTransports(bench, rounds, cpuRatios)
  bench.note('CPU time is the sum of the client and the server.')
  for (const [{ name }, ratios] of cpuRatios) {
    const { median } = summarize(ratios)
    if (median > CPU_RATIO_MAX)
      bench.missTarget(`${name}: the ratio of CPU times is ${median.toFixed(2)} (target: at most ${CPU_RATIO_MAX})`)
  }
}

/** Starts new processes for both transports, and adds the ratios of each round to `cpuRatios`. */
async function compareTransports(bench: Bench, rounds: number, cpuRatios: Map<Load, number[]>): Promise<void> {
  bench.step('starting and warming up')
  const [shoal, tcp] = await Promise.all([startPair(bench, 'shoal'), startPair(bench, 'tcp')])
  try {
    for (let round = 0; round < rounds; round++) {
      bench.step(`round ${round + 1}`)
      for (const [load, ratios] of cpuRatios) {
        const [own, other] = [await measure(shoal, load), await measure(tcp, load)]
        record(bench, load, own, other)
        ratios.push(own.cpuUs / other.cpuUs)
      }
    }
  } finally {
    await Promise.all([shoal, tcp].flatMap(({ server, client }) => [server.kill(), client.kill()]))
  }
}

async function startPair(bench: Bench, transport: NestTransport): Promise<Pair> {
  const file = await bench.program('nestjs')
  const server = bench.owner.fork<NestRequests>(file, { args: [transport] })
  const client = bench.owner.fork<NestRequests>(file, { args: [transport] })
  await client.request('connect', await server.request('serve'))
  for (let round = 0, sent = 0; round < WARM_UP_ROUNDS_MAX && sent < WARM_UP_REQUESTS; round++)
    for (const { inFlight } of LOADS) sent += (await client.request('send', TURN_MS, inFlight)).requests
  return { server, client }
}

async function measure(pair: Pair, { inFlight }: Load): Promise<Cost> {
  const before = await cpuUsOf(pair)
  const { requests, elapsedMs } = await pair.client.request('send', TURN_MS, inFlight)
  return { cpuUs: ((await cpuUsOf(pair)) - before) / requests, elapsedUs: (1_000 * elapsedMs) / requests }
}

async function cpuUsOf({ server, client }: Pair): Promise<number> {
  const usages = await Promise.all([server.request('cpuUsage'), client.request('cpuUsage')])
  return usages.reduce((sum, { user, system }) => sum + user + system, 0)
}

function record(bench: Bench, load: Load, shoal: Cost, tcp: Cost): void {
  for (const { key, column } of QUANTITIES) {
    const cell = { table: `A Nest request, ${load.name}`, column, unit: 'µs', better: 'lower' } as const
    bench.record({ ...cell, row: 'shoal/nestjs', value: shoal[key] })
    bench.record({ ...cell, row: "Nest's TCP transport", value: tcp[key] })
    const ratio = { table: "shoal/nestjs against Nest's TCP transport", unit: '×', value: shoal[key] / tcp[key] }
    bench.record({ ...cell, ...ratio, row: load.name })
  }
}
