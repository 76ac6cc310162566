/**
 * The `starts` suite. It measures a mass start of real processes with different amounts of CPU time available.
 * Afterwards it freezes all processes, lets half of them leave, and heals a partition. It has no targets for these
 * times, only a limit that guards against a hang.
 */
import { availableParallelism } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { machineMs } from '../lib/clock.ts'
import { type ClusterParts, ProcessCluster, type ProcessSettings } from '../lib/cluster.ts'
import type { Usage } from '../lib/protocol.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import { falseDeaths, observe, SETTLED_MS } from '../scenarios/convergence.ts'
import { runPartition } from '../scenarios/partition.ts'

interface Machine {
  readonly row: string
  readonly settings: ProcessSettings
  readonly busyLoops: number
}

const ONE_CORE: Machine = { row: 'start on one core', settings: { enter: ['taskset', '-c', '0'] }, busyLoops: 0 }
const MACHINES: readonly Machine[] = [
  ...(process.platform === 'linux' ? [ONE_CORE] : []),
  { row: 'start beside a busy loop for each core', settings: {}, busyLoops: availableParallelism() },
  { row: 'start on all cores', settings: {}, busyLoops: 0 },
]
const LIMIT_MS = 90_000
const STOPPED_MS = 30_000
const AFTERWARDS_MS = 5_000
/** The loop is bounded, so that it ends even if the benchmark is killed. */
const BUSY_LOOP = `for (const end = Date.now() + ${2 * LIMIT_MS}; Date.now() < end; );`

export const startsSuite: Suite = {
  name: 'starts',
  description:
    'real processes: mass start on one core, beside busy loops and on all cores; mass pause, leave and merge',
  plan: ({ repeats, nodes }) => ({ steps: MACHINES.length * repeats + 3, seconds: 150 + nodes * repeats }),
  run: runStarts,
}

async function runStarts(bench: Bench): Promise<void> {
  const { options, owner } = bench
  const parts: ClusterParts = { file: await bench.program('node'), owner, options }
  for (let left = options.repeats; left > 0; left--) {
    for (const machine of MACHINES) {
      const cluster = new ProcessCluster(parts)
      await bench.attempt(machine.row, async () => {
        await start(bench, cluster, machine)
        if (left > 1 || machine !== MACHINES.at(-1)) return
        await freezeAll(bench, cluster)
        await halfLeave(bench, cluster)
      })
      for (const worker of cluster.workers) worker.kill()
      await cluster.stop()
    }
  }
  if (!MACHINES.includes(ONE_CORE)) bench.note('\nSTART ON ONE CORE NOT MEASURED: it needs Linux.')
  const missing = networkMissing()
  if (missing === undefined) await bench.attempt('partition', () => healPartition(bench, parts))
  else bench.note(`\nPARTITION NOT MEASURED: ${missing}`)
  bench.note('\nA start is timed from the last createNode call until every process lists all members and services.')
  bench.note('Packets are those sent per process until the cluster has converged.')
}

async function start(bench: Bench, cluster: ProcessCluster, { row, settings, busyLoops }: Machine): Promise<void> {
  bench.step(row)
  const { nodes } = bench.options
  const loops = Array.from({ length: busyLoops }, () =>
    bench.owner.spawn(process.execPath, ['-e', BUSY_LOOP], { stdio: 'ignore' }),
  )
  try {
    const add = () => cluster.add({ ...settings, servicesOf: (name) => [`service-of-${name}`], expected: nodes })
    await add()
    const starts = await Promise.all(Array.from({ length: nodes - 1 }, add))
    const lastAt = Math.max(...starts.map(({ started }) => started.calledAt))
    const limits = { since: 0, limitMs: LIMIT_MS }
    const times = await Promise.all(['complete', 'all services'].map((what) => observe(cluster.workers, what, limits)))
    record(bench, row, { ms: latest(times.flat()) - lastAt, packets: meanPackets(await cluster.usage()) })
  } finally {
    for (const loop of loops) loop.signal('SIGKILL')
  }
  const alone = cluster.workers.filter(({ observations }) =>
    observations.some(({ what }) => what === 'fault JOIN_FAILED'),
  )
  if (alone.length > 0) bench.miss(`${row}: ${alone.length} processes reported JOIN_FAILED`)
}

async function freezeAll(bench: Bench, cluster: ProcessCluster): Promise<void> {
  const row = 'all stopped for 30 s'
  bench.step(row)
  await pause(SETTLED_MS)
  const { workers } = cluster
  const before = meanPackets(await cluster.usage())
  await Promise.all(workers.map((worker) => worker.freeze()))
  await pause(STOPPED_MS)
  const at = machineMs()
  for (const worker of workers) worker.resume()
  await pause(AFTERWARDS_MS)
  await cluster.waitForIdleGossip()
  const changes = workers.flatMap(({ observations }) =>
    observations.filter(({ what }) => /^(alive|suspect) /.test(what)),
  )
  const ms = changes.reduce((last, change) => Math.max(last, change.at - at), 0)
  record(bench, row, { ms, packets: meanPackets(await cluster.usage()) - before })
  const deaths = falseDeaths(workers, new Set())
  if (deaths > 0) bench.miss(`${row}: ${deaths} dead events for live processes`)
}

async function halfLeave(bench: Bench, cluster: ProcessCluster): Promise<void> {
  const row = 'half leave at once'
  bench.step(row)
  const leaving = cluster.workers.slice(cluster.workers.length / 2)
  const staying = cluster.workers.filter((worker) => !leaving.includes(worker))
  const before = meanPackets(await cluster.usage(staying))
  const at = machineMs()
  await Promise.all(leaving.map((worker) => worker.request('leave')))
  const limits = { since: at, limitMs: LIMIT_MS }
  const times = await Promise.all(leaving.map(({ name }) => observe(staying, `leave ${name}`, limits)))
  record(bench, row, {
    ms: latest(times.flat()) - at,
    packets: meanPackets(await cluster.usage(staying)) - before,
  })
}

async function healPartition(bench: Bench, parts: ClusterParts): Promise<void> {
  const row = 'a partition into halves ends'
  bench.step(row)
  let [stepAt, ms] = [0, Number.POSITIVE_INFINITY]
  await runPartition(parts, bench.options.nodes, {
    step: () => {
      stepAt = machineMs()
    },
    propagation: (_what, times) => {
      ms = latest(times)
    },
    cost: (what, { packetsPerSecond }) => {
      if (what === 'heal') record(bench, row, { ms, packets: (packetsPerSecond * (machineMs() - stepAt)) / 1_000 })
    },
    duration: () => {},
    miss: bench.miss,
  })
}

function record(bench: Bench, row: string, { ms, packets }: { readonly ms: number; readonly packets: number }): void {
  const key = { table: `${bench.options.nodes} processes, until convergence`, row, better: 'lower' } as const
  if (Number.isFinite(ms)) bench.record({ ...key, column: 'after', unit: 's', value: ms / 1_000 })
  else bench.miss(`${row}: did not converge within ${LIMIT_MS / 1_000} s`)
  bench.record({ ...key, column: 'packets each', unit: '', value: packets })
}

function latest(times: readonly (number | undefined)[]): number {
  return Math.max(...times.map((time) => time ?? Number.POSITIVE_INFINITY))
}

function meanPackets(usages: readonly Usage[]): number {
  return usages.reduce((sum, { packetsSent }) => sum + packetsSent, 0) / usages.length
}
