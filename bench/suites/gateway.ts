/**
 * The `gateway` suite. It measures the server's CPU time per request in two comparisons. The gateway with a local
 * provider runs beside Fastify, each in its own process. The gateway with a remote provider runs beside a plain
 * `node:http` handler that makes the same call, both in one process. The two sides alternate in short turns, so that
 * other load on the machine affects them equally.
 */

import type { ManagedProcess } from '../../harness/process.ts'
import { FASTIFY_ROWS, type FastifyRow } from '../lib/gateway-rows.ts'
import { getRequest, type HttpLoad, jsonRequest, sendLoad } from '../lib/http-load.ts'
import { type BenchOptions, pairsOf } from '../lib/options.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { GatewayRequests } from '../workers/gateway.ts'
import type { RoutesRequests } from '../workers/gateway-routes.ts'

const CONNECTIONS = 32
const SMALL = { ending: '"loose"]}', connections: CONNECTIONS, requestsEach: 100 }
const GET = { ...SMALL, request: getRequest('/orders/42') }
const POST = { ...SMALL, request: jsonRequest('/orders', { item: 'tea', count: 2, tags: ['green', 'loose'] }) }
const REMOTE_CASES = [
  { row: 'GET', load: GET, gateway: 'open' },
  { row: 'POST', load: POST, gateway: 'open' },
  { row: 'GET with the option headers', load: GET, gateway: 'guarded' },
] as const
const TURNS = { remote: 6, fastify: 2 }
/** The threads of the JIT compiler count as CPU time too, so each row first runs this many turns unmeasured. */
const WARM_UP_TURNS = 16

/** One side of a comparison. */
interface Side {
  readonly port: number
  readonly process: Pick<ManagedProcess<Pick<GatewayRequests, 'cpuUsage'>>, 'request'>
}

export const gatewaySuite: Suite = {
  name: 'gateway',
  description: 'shoal/http: CPU time per request, compared with Fastify and with a plain node:http handler',
  plan: (options) => {
    const { pairs, rounds } = pairsOf(options)
    const rows = fastifyRowsOf(options).length
    const remote = Number(options.gatewayRows.includes('remote'))
    return {
      steps: pairs * (rows + remote * REMOTE_CASES.length) * rounds,
      seconds: pairs * (rows * (4 + rounds) + remote * (15 + 8 * rounds)),
    }
  },
  run: async (bench) => {
    const { pairs, rounds } = pairsOf(bench.options)
    const ratios = new Map(fastifyRowsOf(bench.options).map((row) => [row, [] as number[]]))
    for (let pair = 0; pair < pairs; pair++) {
      if (ratios.size > 0) await compareWithFastify(bench, rounds, ratios)
      if (bench.options.gatewayRows.includes('remote')) await compareWithPlainHandler(bench, rounds)
    }
    if (bench.options.quick) bench.note('With --quick, the warm-up is too short, so --check skips the targets.')
    else for (const missed of missedTargets(ratios)) bench.missTarget(missed)
  },
}

function fastifyRowsOf({ gatewayRows }: BenchOptions): FastifyRow[] {
  return FASTIFY_ROWS.filter(({ name }) => gatewayRows.includes(name))
}

/** Describes each row whose median ratio is above its target. */
export function missedTargets(ratios: ReadonlyMap<FastifyRow, readonly number[]>): string[] {
  return [...ratios].flatMap(([{ title, ratioMax }, values]) => {
    const { median } = summarize(values)
    return median > ratioMax
      ? `${title}: the ratio to Fastify is ${median.toFixed(2)} (target: at most ${ratioMax})`
      : []
  })
}

/** Starts new processes for both servers, and adds the ratio of each round to `ratios`. */
async function compareWithFastify(bench: Bench, rounds: number, ratios: Map<FastifyRow, number[]>): Promise<void> {
  const file = await bench.program('gateway-routes')
  const fastify = bench.owner.fork<RoutesRequests>(file, { name: 'Fastify' })
  const gateway = bench.owner.fork<RoutesRequests>(file, { name: 'gateway' })
  try {
    const sides = [
      { process: fastify, port: await fastify.request('start', 'Fastify') },
      { process: gateway, port: await gateway.request('start', 'gateway') },
    ] as const
    const rows = [...ratios].map(([{ title, load }, values]) => ({ title, load: load(), values }))
    for (const { load } of rows) await compare(sides, load, bench.options.quick ? 1 : WARM_UP_TURNS)
    for (let round = 0; round < rounds; round++) {
      for (const { title, load, values } of rows) {
        bench.step(title)
        const times = await compare(sides, load, bench.options.quick ? 1 : TURNS.fastify)
        const table = 'CPU time of the gateway with a local provider, and of Fastify'
        values.push(record(bench, { table, row: title }, 'Fastify', times))
      }
    }
  } finally {
    await Promise.all([fastify.kill(), gateway.kill()])
  }
}

async function compareWithPlainHandler(bench: Bench, rounds: number): Promise<void> {
  const file = await bench.program('gateway')
  const provider = bench.owner.fork<GatewayRequests>(file, { name: 'provider' })
  const process = bench.owner.fork<GatewayRequests>(file, {
    name: 'gateway',
    args: [await provider.request('startProvider')],
  })
  try {
    const ports = await process.request('startGateway')
    const cases = REMOTE_CASES.map(({ row, load, gateway }) => {
      const [plain, listener] = ports[gateway]
      const sides = [
        { process, port: plain },
        { process, port: listener },
      ] as const
      return { row, load, sides }
    })
    for (const { sides, load } of cases) await compare(sides, load, WARM_UP_TURNS)
    for (let round = 0; round < rounds; round++) {
      for (const { row, load, sides } of cases) {
        bench.step(row)
        const table = `Processor time of the gateway, ${CONNECTIONS} connections`
        record(bench, { table, row }, 'node:http', await compare(sides, load, TURNS.remote))
      }
    }
  } finally {
    await Promise.all([process.kill(), provider.kill()])
  }
}

/** Records both times and their ratio, and returns the ratio. */
function record(
  bench: Bench,
  cell: { readonly table: string; readonly row: string },
  baseline: string,
  [baselineUs, gatewayUs]: readonly [number, number],
): number {
  const key = { ...cell, better: 'lower' } as const
  bench.record({ ...key, column: baseline, unit: 'us', value: baselineUs })
  bench.record({ ...key, column: 'gateway.listener', unit: 'us', value: gatewayUs })
  bench.record({ ...key, column: 'ratio', unit: '', value: gatewayUs / baselineUs })
  return gatewayUs / baselineUs
}

/** Returns the CPU time per request of each side, in microseconds. */
async function compare(sides: readonly [Side, Side], load: HttpLoad, turns: number): Promise<[number, number]> {
  const usedUs = async ({ process }: Side): Promise<number> => {
    const { user, system } = await process.request('cpuUsage')
    return user + system
  }
  const sums: [number, number] = [0, 0]
  for (let turn = 0; turn < turns; turn++) {
    for (const at of turn % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      const before = await usedUs(sides[at])
      await sendLoad(sides[at].port, load)
      sums[at] += ((await usedUs(sides[at])) - before) / (turns * load.connections * load.requestsEach)
    }
  }
  return sums
}
