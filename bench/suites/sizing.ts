/**
 * The `sizing` suite. It measures what one real node costs in clusters of 100 to 3,000 faked members: its join, its
 * idle CPU and its memory. All times are CPU times, so the nodes of all sizes can idle side by side.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ManagedProcess } from '../../harness/process.ts'
import { FAKE_CLUSTER_NAME, FakeCluster } from '../lib/fake-cluster.ts'
import { repeatsOr, seedsOr } from '../lib/options.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import { NO_INSECURE_WARNING } from '../lib/worker-process.ts'
import type { SizingRequests } from '../workers/sizing.ts'

const PLANS = {
  /** After a join, a node repeats its push/pull at doubling intervals. The idle period starts after the first five. */
  normal: { sizes: [100, 300, 1_000, 2_000, 3_000], settleMs: 40_000, idleMs: 60_000 },
  quick: { sizes: [100], settleMs: 2_000, idleMs: 3_000 },
}
const TABLE = 'One real node among faked members with realistic services'

export const sizingSuite: Suite = {
  name: 'sizing',
  description: 'memory, idle CPU and the cost of a join, for one real node among 100 to 3,000 faked members',
  plan: (options) => ({ steps: repeatsOr(options, 1), seconds: options.quick ? 10 : 130 }),
  async run(bench) {
    for (const seed of seedsOr(bench.options, 1)) {
      bench.step('joining and idling')
      await measureSizing(bench, seed)
    }
  },
}

async function measureSizing(bench: Bench, seed: number): Promise<void> {
  const { sizes, settleMs, idleMs } = bench.options.quick ? PLANS.quick : PLANS.normal
  const file = await bench.program('sizing')
  const execArgv = ['--expose-gc', NO_INSECURE_WARNING]
  const runs = sizes.map((members) => ({
    members,
    cluster: new FakeCluster(),
    worker: bench.owner.fork<SizingRequests>(file, { name: `${members} members`, execArgv }),
    address: '',
  }))
  try {
    // Creating the records blocks this process, which must not happen once it has pings to answer.
    for (const run of runs) run.address = await run.cluster.start(run.members, seed)
    const idling: Promise<void>[] = []
    for (const { members, cluster, worker, address } of runs) {
      const { cpuMs, packetBytes } = await worker.request('join', FAKE_CLUSTER_NAME, address, cluster.instances)
      const record = recorder(bench, members)
      record('instances', '', cluster.instances)
      record('join traffic', 'MB', (cluster.streamBytes + packetBytes) / 1e6)
      record('join CPU', 'ms', cpuMs)
      const idle = () => sleep(settleMs).then(() => measureIdle(bench, worker, members, idleMs))
      idling.push(bench.attempt(`idling among ${members} members`, idle))
    }
    await Promise.all(idling)
  } finally {
    await Promise.all(runs.map(({ worker }) => worker.kill()))
    for (const { cluster } of runs) cluster.close()
  }
}

async function measureIdle(
  bench: Bench,
  worker: ManagedProcess<SizingRequests>,
  members: number,
  idleMs: number,
): Promise<void> {
  const cpuMs = await worker.requestWithin(idleMs + 60_000, 'idle', idleMs)
  const { heapBytes, rssBytes, alive } = await worker.request('memory')
  if (alive !== members) throw new Error(`only ${alive} members are alive`)
  const record = recorder(bench, members)
  record('idle CPU', '%', (100 * cpuMs) / idleMs)
  record('heap', 'MB', heapBytes / 1e6)
  record('RSS', 'MB', rssBytes / 1e6)
}

function recorder(bench: Bench, members: number): (column: string, unit: string, value: number) => void {
  return (column, unit, value) =>
    bench.record({ table: TABLE, row: `${members} members`, column, unit, better: 'lower', value })
}
