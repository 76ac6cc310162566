/**
 * The `viewers` suite. It compares a shared feed of keyed state with Redis pub/sub under the same HTTP server.
 * `bench/README.md` describes the method.
 */
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { ViewersRequests } from '../../harness/viewers-program.ts'
import { PEERS_FOLDER, prepare } from '../lib/peer-requirements.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { Adapter, FeedRequests } from '../workers/viewers.ts'

interface System {
  readonly name: string
  readonly kind: 'redis' | 'shared' | 'unshared'
  readonly adapter: Adapter
}

interface RunningSystem {
  readonly system: System
  /** Connects the viewers, and returns the heap for each viewer in KB. */
  connect(): Promise<number>
  /** Returns the CPU time for each delivery in microseconds. */
  runTurn(): Promise<number>
  stop(): Promise<unknown>
}

const WITH_TARGETS: System = { name: 'shared, node:http', kind: 'shared', adapter: 'listener' }
const SYSTEMS: readonly System[] = [
  { name: 'Redis, node:http', kind: 'redis', adapter: 'listener' },
  WITH_TARGETS,
  { name: 'unshared, node:http', kind: 'unshared', adapter: 'listener' },
  { name: 'Redis, Fastify', kind: 'redis', adapter: 'fastify' },
  { name: 'shared, Fastify', kind: 'shared', adapter: 'fastify' },
  { name: 'Redis, fetch handler', kind: 'redis', adapter: 'fetch' },
  { name: 'shared, fetch handler', kind: 'shared', adapter: 'fetch' },
]
const PLANS = {
  normal: { sizes: [1_000, 8_000], turnDeliveries: 48_000, warmUpRounds: 2, roundSeconds: 12 },
  quick: { sizes: [200], turnDeliveries: 1_000, warmUpRounds: 1, roundSeconds: 1 },
}
const CPU = { column: 'CPU per delivery', unit: 'µs', ratio: 'CPU ratio', target: 0.9 }
const HEAP = { column: 'heap per viewer', unit: 'KB', ratio: 'heap ratio', target: 2 }
const UNSHARED_VIEWERS_MAX = 1_000
/** The heap is measured from this many viewers on, so that code which is loaded for the first request does not count. */
const FIRST_VIEWERS = 100

export const viewersSuite: Suite = {
  name: 'viewers',
  description: 'a shared feed with thousands of viewers, compared with Redis pub/sub under the same server',
  plan: ({ quick, repeats }) => {
    const { sizes, warmUpRounds, roundSeconds } = quick ? PLANS.quick : PLANS.normal
    const rounds = warmUpRounds + repeats
    return { steps: sizes.length * (1 + rounds), seconds: sizes.length * (20 + rounds * roundSeconds) }
  },
  async run(bench) {
    const redisPort = await startRedis(bench)
    for (const viewers of planOf(bench).sizes) await measure(bench, viewers, redisPort)
  },
}

const planOf = ({ options }: Bench) => (options.quick ? PLANS.quick : PLANS.normal)

/** Returns the port, or `undefined` if Redis is unavailable. The clients retry until the server listens. */
async function startRedis(bench: Bench): Promise<number | undefined> {
  const program = { command: 'redis-server', versionArgs: ['--version'], debian: 'redis-server' }
  const options = { install: false, log: () => {} }
  const server = await prepare({ program }, options)
  if (!server.ready) return void bench.note('\nRedis is NOT MEASURED: install redis-server, and put it on the PATH.')
  const client = await prepare({ npm: { folder: 'redis', packages: ['ioredis'] } }, options)
  if (!client.ready) return void bench.note(`\nRedis is NOT MEASURED: ${client.reason}`)
  bench.note(
    `\nThe ratios compare with Redis under the same server: ${server.versions.split(' sha=')[0]}, ${client.versions}.`,
  )
  // For Redis, port 0 turns TCP off.
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const args = ['--bind', '127.0.0.1', '--port', `${port}`, '--save', '']
  const redis = bench.owner.spawn(program.command, args, { cwd: bench.owner.createFolder(), stdio: 'ignore' })
  bench.atEnd(async () => void (await redis.kill()))
  return port
}

async function measure(bench: Bench, viewers: number, redisPort: number | undefined): Promise<void> {
  const table = `${viewers} viewers of a 2 KB state`
  const running: RunningSystem[] = []
  const heap = new Map<System, number>()
  const rounds: Map<System, number>[] = []
  try {
    bench.step(`${viewers} viewers: connecting`)
    for (const system of SYSTEMS) {
      if (system.kind === 'redis' && redisPort === undefined) continue
      if (system.kind === 'unshared' && viewers > UNSHARED_VIEWERS_MAX) continue
      running.push(await start(bench, system, viewers, redisPort ?? 0))
    }
    for (const { system, connect } of running) heap.set(system, await connect())
    for (let round = -planOf(bench).warmUpRounds; round < bench.options.repeats; round++) {
      bench.step(`${viewers} viewers: ${round < 0 ? 'warming up' : `round ${round + 1}`}`)
      const cpu = new Map<System, number>()
      for (const { system, runTurn } of running.reverse()) cpu.set(system, await runTurn())
      if (round >= 0) rounds.push(cpu)
    }
  } finally {
    record(bench, table, CPU, rounds)
    record(bench, table, HEAP, [heap])
    await Promise.all(running.map(({ stop }) => stop()))
  }
}

async function start(bench: Bench, system: System, viewers: number, redisPort: number): Promise<RunningSystem> {
  const file = await bench.program('viewers')
  // Without the second flag, V8 would shrink a heap while the other systems take their turns.
  const execArgv = ['--expose-gc', '--no-memory-reducer']
  const publisher = bench.owner.fork<FeedRequests>(file, { name: `publisher (${system.name})`, execArgv })
  const gateway = bench.owner.fork<FeedRequests>(file, { name: `gateway (${system.name})`, execArgv })
  const clientFile = await bench.owner.bundle('harness/viewers-program.ts')
  const client = bench.owner.fork<ViewersRequests>(clientFile, { name: `viewers (${system.name})` })
  const key = `lot-${SYSTEMS.indexOf(system)}`
  let origin: string
  if (system.kind === 'redis') {
    const moduleUrl = pathToFileURL(join(PEERS_FOLDER, 'redis/feed.mjs')).href
    for (const server of [publisher, gateway]) await server.request('connectRedis', moduleUrl, redisPort, key)
    origin = await gateway.request('startRedisGateway', system.adapter)
  } else origin = await gateway.request('startGateway', await publisher.request('startProvider', key), system.adapter)

  const url = `${origin}/${system.kind}/${key}`
  let count = 0
  const deliver = async (): Promise<void> => {
    await publisher.request('publish', ++count)
    await client.request('waitFor', count)
  }
  const sum = async (name: 'cpuUs' | 'heapBytes') => (await publisher.request(name)) + (await gateway.request(name))
  const heapWith = async (total: number): Promise<number> => {
    await client.request('connect', url, total)
    await deliver()
    return sum('heapBytes')
  }
  const usage = async () => ({
    cpuUs: (system.kind === 'redis' ? await publisher.request('redisCpuUs') : 0) + (await sum('cpuUs')),
    deliveries: (await client.request('totals')).deliveries,
  })
  return {
    system,
    async connect() {
      await deliver()
      const before = await heapWith(FIRST_VIEWERS)
      const after = await heapWith(viewers)
      if (!(await isChunked(url))) bench.miss(`${system.name} does not use chunked encoding`)
      return (after - before) / (viewers - FIRST_VIEWERS) / 1_000
    },
    async runTurn() {
      const { turnDeliveries } = planOf(bench)
      const before = await usage()
      for (let sent = 0; sent < turnDeliveries; sent += viewers) await deliver()
      const after = await usage()
      const deliveries = after.deliveries - before.deliveries
      if (deliveries !== turnDeliveries)
        bench.miss(`${system.name} delivered ${deliveries} of ${turnDeliveries} states`)
      return (after.cpuUs - before.cpuUs) / deliveries
    },
    stop: () => Promise.all([publisher.kill(), gateway.kill(), client.kill()]),
  }
}

async function isChunked(url: string): Promise<boolean> {
  const request = get(url, { headers: { accept: 'text/event-stream' } })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  response.destroy()
  return response.headers['transfer-encoding'] === 'chunked'
}

/** Records each value with its ratio to Redis under the same server in the same round, and checks the median ratio. */
function record(bench: Bench, table: string, metric: typeof CPU, rounds: readonly Map<System, number>[]): void {
  for (const system of SYSTEMS) {
    const cell = { table, row: system.name, better: 'lower' } as const
    const redis = SYSTEMS.find(({ kind, adapter }) => kind === 'redis' && adapter === system.adapter)
    const ratios: number[] = []
    for (const round of rounds) {
      const [value, baseline] = [round.get(system), redis && round.get(redis)]
      if (value === undefined) continue
      bench.record({ ...cell, column: metric.column, unit: metric.unit, value })
      if (baseline !== undefined) ratios.push(value / baseline)
    }
    for (const value of ratios) bench.record({ ...cell, column: metric.ratio, unit: '×', value })
    if (system !== WITH_TARGETS || ratios.length === 0) continue
    const { median } = summarize(ratios)
    if (median > metric.target)
      bench.missTarget(`${table}: the ${metric.ratio} is ${median.toFixed(2)} (target: ${metric.target} or lower)`)
  }
}
