/**
 * Measures network partitions with real processes on two hosts. First, a process on a third host is isolated. Then the
 * two hosts are partitioned until each half has declared the other half dead, and the partition is healed. The hosts
 * are network namespaces, which requires root.
 */
import { SwitchedHosts } from '../../harness/switched-hosts.ts'
import { machineMs } from '../lib/clock.ts'
import { type ClusterParts, ProcessCluster } from '../lib/cluster.ts'
import type { Times } from '../lib/propagation.ts'
import type { Worker } from '../lib/worker-process.ts'
import { type ConvergenceSink, type Limits, measureEvent, observe, SETTLED_MS, since } from './convergence.ts'

const LIMIT_MS = 120_000

export async function runPartition(parts: ClusterParts, nodes: number, sink: ConvergenceSink): Promise<void> {
  sink.step(`two halves of ${nodes} processes`)
  const network = await SwitchedHosts.make(3)
  const cluster = new ProcessCluster(parts)
  try {
    const add = async (i: number): Promise<Worker> => {
      const host = 1 + (i % 2)
      const bind = `${network.address(host)}:0`
      return (await cluster.add({ bind, enter: network.enter(host), expected: nodes })).worker
    }
    const seed = await add(0)
    const workers = [seed, ...(await Promise.all(Array.from({ length: nodes - 1 }, (_, i) => add(i + 1))))]
    await observe(workers, 'complete', { since: 0, limitMs: LIMIT_MS })
    if (!(await cluster.waitForIdleGossip())) sink.miss('gossip did not settle before the partition')
    const halves = [workers.filter((_worker, i) => i % 2 === 0), workers.filter((_worker, i) => i % 2 === 1)] as const
    await isolateOneHost(cluster, network, sink)
    await measureEvent(cluster, 'partition', sink, async () => {
      const at = machineMs()
      network.partition([1], [2])
      sink.propagation(
        'partition: other half dead',
        since(at, await observeOtherHalf(halves, 'dead', { since: at, limitMs: LIMIT_MS })),
      )
    })
    await measureEvent(cluster, 'heal', sink, async () => {
      const at = machineMs()
      network.heal()
      sink.propagation(
        'heal: other half alive',
        since(at, await observeOtherHalf(halves, 'join', { since: at, limitMs: LIMIT_MS })),
      )
    })
  } finally {
    await cluster.stop()
    await network.remove()
  }
}

/** Starts one more process on the third host, and isolates that host. */
async function isolateOneHost(cluster: ProcessCluster, network: SwitchedHosts, sink: ConvergenceSink): Promise<void> {
  const { worker } = await cluster.add({ bind: `${network.address(3)}:0`, enter: network.enter(3) })
  await new Promise((resolve) => setTimeout(resolve, SETTLED_MS))
  const others = cluster.others(worker)
  await measureEvent(cluster, 'host unreachable', sink, async () => {
    const at = machineMs()
    network.partition([3], [1, 2])
    sink.propagation(
      'host unreachable: dead',
      since(at, await observe(others, `dead ${worker.name}`, { since: at, limitMs: LIMIT_MS })),
    )
    worker.kill()
    cluster.forget(worker)
  })
}

/** Returns, for each observer, the time at which it had observed `what` for every member of the other half. */
async function observeOtherHalf(
  halves: readonly [readonly Worker[], readonly Worker[]],
  what: string,
  limits: Limits,
): Promise<Times> {
  const views = ([own, other]: readonly [readonly Worker[], readonly Worker[]]): Promise<Times>[] =>
    own.map(async (observer) => {
      const each = await Promise.all(other.map(({ name }) => observe([observer], `${what} ${name}`, limits)))
      const times = each.map(([time]) => time)
      return times.includes(undefined) ? [undefined] : [Math.max(...(times as number[]))]
    })
  const [left, right] = halves
  return (await Promise.all([...views([left, right]), ...views([right, left])])).flat()
}
