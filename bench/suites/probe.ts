/**
 * Measures a running cluster. In each repeat, this process joins as an additional node, measures, and leaves. It runs
 * no service method: it calls a method that does not exist, which the callee rejects after a full round trip.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { tryParseHostPort } from '../../src/base/address.js'
import { IN_FLIGHT, measureCalls } from '../../src/cli/commands/bench.js'
import { createNode, isRpcError, type ShoalNode } from '../../src/index.js'
import { GossipClient } from '../../src/membership/net/gossip-client.js'
import { machineMs } from '../lib/clock.js'
import type { Bench, Sample, Suite } from '../lib/suite.js'
import { disagreements } from '../report/agreement.js'
import { SUMMARY_COLUMN } from '../report/result.js'

export interface ProbeOptions {
  readonly seeds: readonly string[]
  readonly cluster: string
}

/** No service has a method with this name. */
const NO_METHOD = 'bench:no-such-method'
const LIMIT_MS = 3_000
const STEPS_PER_REPEAT = 6
const CALLS = { usual: 1_000, quick: 200 } as const
/** Convergence is measured by polling member lists, which are large in a large cluster. */
const POLLING = { nodesMax: 16, pauseMs: 10, limitMs: 30_000 } as const

const NOTES = [
  '\nA ping is a UDP round trip. Each member list is read with an empty push/pull and compared with that of the majority.',
  'A call names a method that does not exist, so no handler runs. Such a call is slower than a successful call.',
  'Each repeat measures the latency and throughput of one node, and the repeats take the nodes in turn.',
  `Convergence is an upper bound. It is found by polling the member lists of up to ${POLLING.nodesMax} nodes.`,
  'A kill and a failover are not measured, because they would disrupt the cluster.',
]

export function probeSuite({ seeds, cluster }: ProbeOptions): Suite {
  return {
    name: 'cluster',
    description: 'measures a running cluster',
    plan: ({ repeats }) => ({ steps: STEPS_PER_REPEAT * repeats, seconds: 12 * repeats }),
    options: { cluster: { seeds, cluster } },
    run: async (bench) => {
      for (const line of NOTES) bench.note(line)
      for (let i = 0; i < bench.options.repeats && (i === 0 || !bench.isOverBudget()); i++) {
        await probe({ seeds, cluster }, bench, i)
      }
    },
  }
}

async function probe({ seeds, cluster }: ProbeOptions, bench: Bench, repeat: number): Promise<void> {
  bench.step('join')
  const keys = process.env['SHOAL_KEYS']?.split(',').map((key) => key.trim())
  const joinedAt = machineMs()
  const joining = createNode({
    cluster,
    seeds,
    profile: bench.options.profile,
    requireSeed: true,
    name: `bench-${randomBytes(4).toString('hex')}`,
    bind: process.env['SHOAL_BIND'] ?? (seeds.every(isLoopback) ? '127.0.0.1:0' : '0.0.0.0:0'),
    ...(keys === undefined ? {} : { keys }),
  })
  const client = new GossipClient(cluster, keys)
  const ended = new AbortController()
  // The node leaves even after an interrupt. Otherwise the cluster would report that a member has died.
  bench.atEnd(async () => {
    ended.abort()
    client.close()
    const joined = await joining.catch(() => undefined)
    await joined?.shutdown()
  })
  const node = await joining
  record(bench, { table: 'Membership', row: 'join', column: 'took', value: machineMs() - joinedAt })
  const members = node.members().filter(({ name, state }) => name !== node.name && state === 'alive')
  const convergence = new Convergence(bench, client, members.slice(0, POLLING.nodesMax), node.name)
  await convergence.measure('A node joins', joinedAt, true)
  bench.step('calls to one node')
  const callee = members[repeat % members.length]
  if (callee !== undefined) await measureCallsTo(node, callee.name, bench, ended.signal)
  bench.step('a ping to every node')
  for (const { name } of members) await pingOnce(node, name, bench)
  bench.step('a call to every service')
  for (const instances of node.getServices().running.values())
    for (const { service, node: at } of instances) await callOnce(node, service, at, bench)
  bench.step('the member list of every node')
  await compareViews(node, members, client, bench)
  bench.step('leave')
  await Promise.all([convergence.measure('A node leaves', machineMs(), false), node.leave()])
  await node.close()
}

/** Measures how soon the observers list the benchmark's node as alive, or stop doing so. */
class Convergence {
  readonly #bench: Bench
  readonly #client: GossipClient
  readonly #observers: readonly MemberAddress[]
  readonly #subject: string

  constructor(bench: Bench, client: GossipClient, observers: readonly MemberAddress[], subject: string) {
    this.#bench = bench
    this.#client = client
    this.#observers = observers
    this.#subject = subject
  }

  measure(row: string, since: number, isAlive: boolean): Promise<void> {
    return this.#bench.attempt(row, async () => {
      if (this.#observers.length === 0) throw new Error('the cluster has no other live member')
      await Promise.all(this.#observers.map((observer) => this.#poll(observer, isAlive, since + POLLING.limitMs)))
      const table = 'Convergence of the running cluster'
      record(this.#bench, { table, row, column: SUMMARY_COLUMN, value: machineMs() - since })
    })
  }

  async #poll(observer: MemberAddress, isAlive: boolean, limitAt: number): Promise<void> {
    while (((await viewOf(observer, this.#client)).get(this.#subject) === 'alive') !== isAlive) {
      if (machineMs() > limitAt) throw new Error(`${observer.name} did not notice within ${POLLING.limitMs / 1_000} s`)
      await pause(POLLING.pauseMs)
    }
  }
}

async function measureCallsTo(node: ShoalNode, callee: string, bench: Bench, signal: AbortSignal): Promise<void> {
  const calls = bench.options.quick ? CALLS.quick : CALLS.usual
  const { p50Ms, p99Ms, callsPerSecond, error } = await measureCalls(node, callee, {
    calls,
    timeoutMs: LIMIT_MS,
    signal,
  })
  if (error !== undefined) bench.miss(`calls to ${callee} failed with ${error}`)
  const line = { table: 'Calls: no handler runs', column: SUMMARY_COLUMN }
  for (const [row, ms] of Object.entries({ 'Latency, median': p50Ms, 'Latency, p99': p99Ms })) {
    if (ms !== undefined) bench.record({ ...line, row, unit: 'us', better: 'lower', value: 1_000 * ms })
  }
  if (callsPerSecond === undefined) return
  const row = `Throughput, ${IN_FLIGHT} in flight`
  bench.record({ ...line, row, unit: 'calls/s', better: 'higher', value: callsPerSecond })
}

async function pingOnce(node: ShoalNode, name: string, bench: Bench): Promise<void> {
  try {
    const value = await node.ping(name, { timeout: LIMIT_MS })
    record(bench, { table: 'Nodes', row: name, column: 'ping', value })
  } catch (error) {
    bench.miss(`ping of ${name}: ${String(error)}`)
  }
}

async function callOnce(node: ShoalNode, service: string, at: string, bench: Bench): Promise<void> {
  const startedAt = performance.now()
  try {
    await node.callCb(service, NO_METHOD, [], { nodes: [at], timeout: LIMIT_MS })
    bench.miss(`${service} at ${at} has a method ${NO_METHOD}`)
  } catch (error) {
    const value = performance.now() - startedAt
    if (isRpcError(error, 'NO_METHOD'))
      record(bench, { table: 'Services', row: `${service} at ${at}`, column: 'call', value })
    else bench.miss(`${service} at ${at}: ${String(error)}`)
  }
}

interface MemberAddress {
  readonly name: string
  readonly address: string
}

async function compareViews(
  node: ShoalNode,
  members: readonly MemberAddress[],
  client: GossipClient,
  bench: Bench,
): Promise<void> {
  const views = new Map<string, ReadonlyMap<string, string>>([
    [node.name, new Map(node.members().map(({ name, state }) => [name, state]))],
  ])
  for (const { name, address } of members) {
    const startedAt = performance.now()
    try {
      views.set(name, await viewOf({ name, address }, client))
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

/** Returns the state of each member, as the observer lists it. */
async function viewOf({ address }: MemberAddress, client: GossipClient): Promise<Map<string, string>> {
  const at = tryParseHostPort(address)
  if (at === undefined) throw new Error(`${address} is not a valid address`)
  const { members } = await client.fetchState(at, LIMIT_MS)
  return new Map(members.map(({ name, state }) => [name, state]))
}

function record(bench: Bench, value: Omit<Sample, 'unit' | 'better'>): void {
  bench.record({ ...value, unit: 'ms', better: 'lower' })
}

function isLoopback(seed: string): boolean {
  return /^(127\.|localhost:|\[::1\])/.test(seed)
}
