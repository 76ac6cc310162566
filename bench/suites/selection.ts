/**
 * The `selection` suite. It measures how the caller's CPU time for a call grows with the number of instances. All
 * instances run in one child process and are called over loopback TCP. Membership is faked.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { formatHostPort } from '../../src/base/address.js'
import { makeBootId, Registry } from '../../src/registry/index.js'
import type { CallOptions } from '../../src/rpc/api/call-options.js'
import type { Directory, Selection } from '../../src/rpc/api/directory.js'
import { Rpc } from '../../src/rpc/index.js'
import { repeatsOr } from '../lib/options.js'
import { quantile } from '../lib/statistics.js'
import type { Bench, Suite } from '../lib/suite.js'

const FEW = 10
const MANY = 1_000
const TURNS = 7
const CALLS_PER_TURN = 300
/** The target for calls without `key` and `where`: the cost at `MANY` instances as a multiple of the cost at `FEW`. */
const RATIO_MAX = 2.5

interface Workload {
  readonly options: (call: number) => CallOptions
  /** A member is updated after every so many calls. */
  readonly changeEvery?: number
  /** A node has refused a connection, so a circuit is open. These workloads must come last. */
  readonly hasOpenCircuit?: boolean
}

const version = '^1.2.0'
const where: CallOptions['where'] = ({ meta }) => meta['canary'] !== true
const WORKLOADS: Readonly<Record<string, Workload>> = {
  default: { options: () => ({}) },
  version: { options: () => ({ version }) },
  'version, own zone only': { options: () => ({ version, zone: 'only' }) },
  '50 version ranges': { options: (call) => ({ version: `^1.2.${call % 50}` }) },
  'version, a change every 100 calls': { options: () => ({ version }), changeEvery: 100 },
  'round-robin': { options: () => ({ policy: 'round-robin' }) },
  'round-robin, version': { options: () => ({ policy: 'round-robin', version }) },
  key: { options: (call) => ({ key: `user-${call}` }) },
  'key, version': { options: (call) => ({ key: `user-${call}`, version }) },
  where: { options: () => ({ where }) },
  'where, key': { options: (call) => ({ where, key: `user-${call}` }) },
  'version, an open circuit': { options: () => ({ version }), hasOpenCircuit: true },
  'round-robin, an open circuit': { options: () => ({ policy: 'round-robin' }), hasOpenCircuit: true },
}

export const selectionSuite: Suite = {
  name: 'selection',
  description: 'CPU time of a call among 10 and 1,000 instances, by policy and filter',
  plan: (options) => ({ steps: Object.keys(WORKLOADS).length * (repeatsOr(options, TURNS) + 1), seconds: 30 }),
  run: runSelection,
}

async function runSelection(bench: Bench): Promise<void> {
  const opened: Rpc[] = []
  const callees = fork(resolve(import.meta.dirname, '../scenarios/selection-callees.ts'), {
    execArgv: ['--import', 'tsx'],
  })
  try {
    const measureFew = await startService(FEW, callees, opened)
    const measureMany = await startService(MANY, callees, opened)
    for (const [row, workload] of Object.entries(WORKLOADS)) {
      const cell = { table: 'CPU time of the caller for one call', row, better: 'lower' } as const
      const ratios: number[] = []
      // The sizes take turns, so that a busy machine affects both. The first turn is a warm-up.
      for (let turn = 0; turn <= repeatsOr(bench.options, TURNS); turn++) {
        bench.step(row)
        const [few, many] = [await measureFew(workload), await measureMany(workload)]
        if (turn === 0) continue
        ratios.push(many / few)
        bench.record({ ...cell, column: `${FEW} instances`, unit: 'µs', value: few })
        bench.record({ ...cell, column: `${MANY} instances`, unit: 'µs', value: many })
        bench.record({ ...cell, column: 'ratio', unit: '', value: many / few })
      }
      const options = workload.options(0)
      if (
        options.key === undefined &&
        options.where === undefined &&
        quantile(
          ratios.sort((a, b) => a - b),
          0.5,
        ) > RATIO_MAX
      )
        bench.miss(`${row}: a call costs more than ${RATIO_MAX} times as much among ${MANY} instances as among ${FEW}`)
    }
    bench.note(`\nTarget: without key and where, the ratio is at most ${RATIO_MAX}.`)
  } finally {
    callees.kill()
    await Promise.all(opened.map((rpc) => rpc.close()))
  }
}

/**
 * Starts a caller and `count` instances in three zones, of which one is suspected. Returns a function that runs one
 * turn of a workload and returns the CPU time per call in µs.
 */
async function startService(
  count: number,
  callees: ChildProcess,
  opened: Rpc[],
): Promise<(workload: Workload) => Promise<number>> {
  const bootId = makeBootId(1, Math.random)
  const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
  const newRegistry = (node: string): Registry =>
    new Registry({ node, bootId, zone: 'z0', rpcAddress: '127.0.0.1:1', random: Math.random, sha256 })
  const registry = newRegistry('caller')
  const newRpc = (node: string): Rpc =>
    new Rpc({ cluster: 'bench', node, bootId, bind: { host: '127.0.0.1', port: 0 }, directory: directoryOf(registry) })
  const [caller, other] = [newRpc('caller'), newRpc('other')]
  opened.push(caller, other)
  const names = Array.from({ length: count }, (_, i) => `search-7d9c8b6f5d-${i}`)
  callees.send(names.map((node) => ({ node, bootId })))
  const [addresses] = (await once(callees, 'message', { signal: AbortSignal.timeout(120_000) })) as [string[]]
  for (const [i, name] of names.entries()) {
    const provider = newRegistry(name)
    const meta = { canary: i % 10 === 0 }
    provider.provide(
      { service: 'search', version: `1.${3 + (i % 2)}.0`, methods: ['find'], meta, status: 'running' },
      1,
    )
    const state = i === 1 ? 'suspect' : 'alive'
    registry.handleMember({ name, bootId, zone: `z${i % 3}`, state, rpcAddress: addresses[i] })
    registry.mergeState(provider.localState(new Uint8Array()))
  }
  const otherView = { name: 'other', bootId, state: 'alive', rpcAddress: formatHostPort(await other.listen()) } as const
  registry.handleMember(otherView)
  const find = (options: CallOptions): Promise<unknown> => caller.callCb('search', 'find', [], options)
  // Opens the connections.
  for (let i = 0; i < 2 * count; i++) await find({ policy: 'round-robin' })
  return async ({ options, changeEvery = Number.POSITIVE_INFINITY, hasOpenCircuit }) => {
    if (hasOpenCircuit === true) {
      await other.close()
      await find({ nodes: ['other'], timeout: 100 }).catch(() => {})
    }
    const before = process.cpuUsage()
    for (let call = 1; call <= CALLS_PER_TURN; call++) {
      if (call % changeEvery === 0) registry.handleMember(otherView)
      await find(options(call))
    }
    const { user, system } = process.cpuUsage(before)
    return (user + system) / CALLS_PER_TURN
  }
}

function directoryOf(registry: Registry): Directory {
  const criteria = (method: string | undefined, { version, where, policy, key, zone }: Selection, now: number) => ({
    method,
    version,
    where,
    policy,
    key,
    now,
    inZone: zone === 'only' ? 'z0' : undefined,
  })
  return {
    candidates: (service, method, selection, now) =>
      registry.candidates(service, criteria(method, selection, now), selection.nodes),
    first: (service, method, selection, now) =>
      selection.nodes === undefined ? registry.firstCandidate(service, criteria(method, selection, now)) : undefined,
  }
}
