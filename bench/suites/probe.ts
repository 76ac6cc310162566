/**
 * Measures a running cluster. In each repeat, this process joins as an additional node, measures, and leaves. It runs
 * no service method: it calls a method that does not exist, which the callee rejects after a full round trip.
 */
import { shuffle } from '../../src/base/random.ts'
import { ClusterPoller } from '../../src/cli/cluster-poller.ts'
import { IN_FLIGHT, measureCalls } from '../../src/cli/commands/bench.ts'
import { connectClient } from '../../src/cli/connect-client.ts'
import { joinAsProbe, POLLING, untilSeen, viewOf } from '../../src/cli/load/convergence.ts'
import type { Settings } from '../../src/cli/settings.ts'
import { formatNames, sanitize } from '../../src/cli/text.ts'
import type { ClusterClient } from '../../src/client/cluster-client.ts'
import { isRpcError, type Member, type ShoalNode } from '../../src/index.ts'
import { PROBE_METHOD } from '../../src/rpc/index.ts'
import { machineMs } from '../lib/clock.ts'
import type { Bench, Sample, Suite } from '../lib/suite.ts'
import { disagreements } from '../report/agreement.ts'
import { SUMMARY_COLUMN } from '../report/result.ts'

interface Probe {
  readonly bench: Bench
  readonly settings: Settings
  readonly client: ClusterClient
  readonly node: ShoalNode
  readonly signal: AbortSignal
}

const STEPS_PER_REPEAT = 6
const CALLS = { usual: 500, quick: 200 } as const
/** In a larger cluster, each repeat measures a random sample of this size, and calls each other node once. */
const MEASURED_NODES_MAX = 30

const NOTES = [
  '\nA ping is a UDP round trip. Each member list is read with an empty push/pull and compared with that of the majority.',
  'A call names a method that does not exist, so no handler runs. Such a call is slower than a successful call.',
  `Each repeat measures the latency and throughput of every node, or of a random sample of ${MEASURED_NODES_MAX} nodes in a larger cluster.`,
  `Convergence is an upper bound. It is found by polling the member lists of up to ${POLLING.nodesMax} nodes.`,
  'To measure a method of your own and the cost of a kill, name the method, as in: --seeds host:port users.get',
]

export function probeSuite(settings: Settings): Suite {
  const { seeds, cluster } = settings
  return {
    name: 'cluster',
    description: 'measures a running cluster',
    plan: ({ repeats }) => ({ steps: STEPS_PER_REPEAT * repeats, seconds: 12 * repeats }),
    options: { cluster: { seeds, cluster } },
    run: async (bench) => {
      for (const line of NOTES) bench.note(line)
      const client = await connectClient(settings)
      const ended = new AbortController()
      let joining: Promise<ShoalNode> | undefined
      // The node leaves even after an interrupt. Otherwise the cluster would report that a member has died.
      bench.atEnd(async () => {
        ended.abort()
        await client.close()
        await (await joining?.catch(() => undefined))?.shutdown()
      })
      await listServices(bench, client, ended.signal)
      for (let i = 0; i < bench.options.repeats && (i === 0 || !bench.isOverBudget()); i++) {
        await client.refresh()
        bench.step('join')
        const joinedAt = machineMs()
        joining = joinAsProbe(client, settings, { ...process.env, SHOAL_PROFILE: bench.options.profile })
        await probe({ bench, settings, client, node: await joining, signal: ended.signal }, joinedAt)
      }
    },
  }
}

/** The known services include those whose instances have failed their health checks, or have died recently. */
async function listServices(bench: Bench, client: ClusterClient, signal: AbortSignal): Promise<void> {
  const poller = new ClusterPoller(client, 0)
  await poller.fetchDeathHistory(AbortSignal.any([signal, AbortSignal.timeout(POLLING.limitMs)]))
  const instances = [...client.instances(), ...poller.losses.instances.map((lost) => ({ ...lost, status: 'dead' }))]
  const unexplained = client.members.filter(
    ({ name, state }) => state === 'dead' && !instances.some(({ node }) => node === name),
  )
  if (unexplained.length > 0)
    bench.note(
      sanitize(
        `No node reports the services of these dead members: ${formatNames(unexplained.map(({ name }) => name))}`,
      ),
    )
  for (const name of new Set(instances.map(({ service }) => service))) {
    const own = instances.filter(({ service }) => service === name)
    const value = own.filter(({ status }) => status === 'running').length
    bench.record({
      table: 'Running instances',
      row: name,
      column: 'running',
      unit: '',
      better: 'neither',
      value,
    })
    const states = own.map(({ node, status }) => `${status} on ${node}`).join(', ')
    if (value === 0) bench.miss(`${name} has no running instance: ${states}`)
  }
}

async function probe(parts: Probe, joinedAt: number): Promise<void> {
  const { bench, client, node } = parts
  record(bench, { table: 'Membership', row: 'join', column: 'took', value: machineMs() - joinedAt })
  const members = client.live.filter(({ name }) => name !== node.name)
  await measureConvergence(parts, 'A node joins', joinedAt, true)
  bench.step('calls to every node')
  await measureNodes(
    parts,
    members.filter(({ rpcAddress }) => rpcAddress !== undefined),
  )
  bench.step('a ping to every node')
  for (const { name } of members) await pingOnce(parts, name)
  bench.step('a call to every service')
  for (const instances of node.getServices().running.values())
    for (const { service, node: at } of instances) await callOnce(parts, service, at)
  bench.step('the member list of every node')
  await compareViews(parts, members)
  bench.step('leave')
  await Promise.all([measureConvergence(parts, 'A node leaves', machineMs(), false), node.leave()])
  await node.close()
}

function measureConvergence(parts: Probe, row: string, since: number, isAlive: boolean): Promise<void> {
  const { bench, client, settings, node, signal } = parts
  return bench.attempt(row, async () => {
    await untilSeen(client, settings, { node: node.name, isAlive, signal })
    const table = 'Convergence of the running cluster'
    record(bench, { table, row, column: SUMMARY_COLUMN, value: machineMs() - since })
  })
}

async function measureNodes({ bench, node, settings, signal }: Probe, members: Member[]): Promise<void> {
  const line = { table: 'Calls: no handler runs', column: SUMMARY_COLUMN, unit: 'us', better: 'lower' } as const
  let slowestMs = 0
  for (const [index, { name }] of shuffle(members, Math.random).entries()) {
    const calls = index >= MEASURED_NODES_MAX ? 1 : bench.options.quick ? CALLS.quick : CALLS.usual
    const { p50Ms, p99Ms, callsPerSecond, error } = await measureCalls(node, name, { ...settings, calls, signal })
    if (error !== undefined) bench.miss(`calls to ${name} failed with ${error}`)
    if (p50Ms === undefined || p99Ms === undefined) continue
    slowestMs = Math.max(slowestMs, p50Ms)
    record(bench, { table: 'Nodes', row: name, column: 'call, median', value: p50Ms })
    record(bench, { table: 'Nodes', row: name, column: 'call, p99', value: p99Ms })
    bench.record({ ...line, row: 'Latency, median', value: 1_000 * p50Ms })
    bench.record({ ...line, row: 'Latency, p99', value: 1_000 * p99Ms })
    const row = `Throughput, ${IN_FLIGHT} in flight`
    if (callsPerSecond !== undefined)
      bench.record({ ...line, row, unit: 'calls/s', better: 'higher', value: callsPerSecond })
  }
  if (slowestMs > 0) bench.record({ ...line, row: 'Latency, median of the slowest node', value: 1_000 * slowestMs })
}

async function pingOnce({ bench, node, settings }: Probe, name: string): Promise<void> {
  try {
    const value = await node.ping(name, { timeout: settings.timeoutMs })
    record(bench, { table: 'Nodes', row: name, column: 'ping', value })
  } catch (error) {
    bench.miss(`ping of ${name}: ${String(error)}`)
  }
}

async function callOnce({ bench, node, settings }: Probe, service: string, at: string): Promise<void> {
  const startedAt = performance.now()
  try {
    await node.callCb(service, PROBE_METHOD, [], { nodes: [at], timeout: settings.timeoutMs })
    bench.miss(`${service} at ${at} has a method ${PROBE_METHOD}`)
  } catch (error) {
    const value = performance.now() - startedAt
    if (isRpcError(error, 'NO_METHOD'))
      record(bench, { table: 'Services', row: `${service} at ${at}`, column: 'call', value })
    else bench.miss(`${service} at ${at}: ${String(error)}`)
  }
}

async function compareViews({ bench, node, client, settings }: Probe, members: readonly Member[]): Promise<void> {
  const views = new Map<string, ReadonlyMap<string, string>>([
    [node.name, new Map(node.members().map(({ name, state }) => [name, state]))],
  ])
  for (const member of members) {
    const { name } = member
    const startedAt = performance.now()
    try {
      views.set(name, await viewOf(client, settings, member))
      record(bench, { table: 'Nodes', row: name, column: 'list of members', value: performance.now() - startedAt })
    } catch (error) {
      bench.miss(`the view of ${name}: ${String(error)}`)
    }
  }
  const wrong = disagreements(views, new Set([node.name]))
  const share = (100 * (views.size - wrong.length)) / views.size
  bench.record({ table: 'Agreement', row: 'views', column: 'agree', unit: '%', better: 'higher', value: share })
  const line = { table: 'Membership of the running cluster', column: SUMMARY_COLUMN }
  bench.record({ ...line, row: 'Live members', unit: 'nodes', better: 'neither', value: members.length })
  bench.record({ ...line, row: 'Member lists that agree', unit: '%', better: 'higher', value: share })
  for (const { node: name, lacks, adds } of wrong)
    bench.miss(`${name} lacks [${lacks.join(' ')}] and adds [${adds.join(' ')}]`)
}

function record(bench: Bench, value: Omit<Sample, 'unit' | 'better'>): void {
  bench.record({ ...value, unit: 'ms', better: 'lower' })
}
