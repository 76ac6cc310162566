/**
 * The `gateway` suite. It compares the CPU time per request of `gateway.listener` with that of a plain
 * `node:http` handler that makes the same call. Both run in one process and alternate in short turns, so that other
 * load on the machine affects them equally.
 */

import { connect } from 'node:net'
import type { ManagedProcess } from '../../harness/process.js'
import type { GatewayRequests, Ports } from '../gateway-worker.js'
import { pairsOf } from '../lib/options.js'
import type { Bench, Suite } from '../lib/suite.js'

const HEAD = 'HTTP/1.1\r\nhost: shop.test\r\nuser-agent: bench\r\naccept: */*\r\nauthorization: ada\r\n'
const BODY = JSON.stringify({ item: 'tea', count: 2, tags: ['green', 'loose'] })
const GET = `GET /orders/42 ${HEAD}\r\n`
const POST = `POST /orders ${HEAD}content-type: application/json\r\ncontent-length: ${BODY.length}\r\n\r\n${BODY}`
const CASES = [
  { row: 'GET', request: GET, gateway: 'open' },
  { row: 'POST', request: POST, gateway: 'open' },
  { row: 'GET with the option headers', request: GET, gateway: 'guarded' },
] as const
const CONNECTIONS = 32
const REQUESTS_EACH = 100
const TURNS = 6
const ANSWER_MS = 30_000

export const gatewaySuite: Suite = {
  name: 'gateway',
  description: 'shoal/http: CPU time per request, compared with a plain node:http handler',
  plan: (options) => {
    const { pairs, rounds } = pairsOf(options)
    return { steps: pairs * CASES.length * rounds, seconds: pairs * (15 + 8 * rounds) }
  },
  run: async (bench) => {
    const { pairs, rounds } = pairsOf(bench.options)
    for (let pair = 0; pair < pairs; pair++) await measurePair(bench, rounds)
  },
}

async function measurePair(bench: Bench, rounds: number): Promise<void> {
  const file = await bench.program('gateway-worker')
  const provider = bench.owner.fork<GatewayRequests>(file, { name: 'provider' })
  const gateway = bench.owner.fork<GatewayRequests>(file, {
    name: 'gateway',
    args: [await provider.request('startProvider')],
  })
  try {
    const ports = await gateway.request('startGateway')
    // Warms up with two passes over all cases, because the threads of the JIT compiler count as CPU time too.
    for (const { request, gateway: kind } of [...CASES, ...CASES]) await compare(gateway, ports[kind], request)
    for (let round = 0; round < rounds; round++) {
      for (const { row, request, gateway: kind } of CASES) {
        bench.step(row)
        const [byHand, listener] = await compare(gateway, ports[kind], request)
        const key = {
          table: `Processor time of the gateway, ${CONNECTIONS} connections`,
          row,
          better: 'lower',
        } as const
        bench.record({ ...key, column: 'node:http', unit: 'us', value: byHand })
        bench.record({ ...key, column: 'gateway.listener', unit: 'us', value: listener })
        bench.record({ ...key, column: 'ratio', unit: '', value: listener / byHand })
      }
    }
  } finally {
    await Promise.all([gateway.kill(), provider.kill()])
  }
}

/** Returns the gateway's CPU time per request in microseconds, for each of the two ports. */
async function compare(
  gateway: ManagedProcess<GatewayRequests>,
  ports: Ports['open'],
  request: string,
): Promise<[number, number]> {
  const usedUs = async (): Promise<number> => {
    const { user, system } = await gateway.request('cpuUsage')
    return user + system
  }
  const sums: [number, number] = [0, 0]
  for (let turn = 0; turn < TURNS; turn++) {
    for (const side of turn % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      const before = await usedUs()
      await Promise.all(Array.from({ length: CONNECTIONS }, () => sendRequests(ports[side], request)))
      sums[side] += ((await usedUs()) - before) / (TURNS * CONNECTIONS * REQUESTS_EACH)
    }
  }
  return sums
}

/** Sends requests one after another on one connection. Each response is small enough to arrive in one chunk. */
function sendRequests(port: number, request: string): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = REQUESTS_EACH
    const socket = connect({ port, host: '127.0.0.1', noDelay: true, timeout: ANSWER_MS })
    socket
      .on('error', reject)
      .on('close', () => (left === 0 ? resolve() : reject(new Error('a connection was closed'))))
    socket.on('timeout', () => socket.destroy())
    socket.on('data', (chunk: Buffer) => {
      const text = chunk.toString('latin1')
      if (!text.startsWith('HTTP/1.1 200') || !text.endsWith('"loose"]}'))
        socket.destroy(new Error(`wrong answer: ${text}`))
      else if (--left > 0) socket.write(request)
      else socket.end()
    })
    socket.write(request)
  })
}
