/**
 * The `registry` suite. It measures how fast an update spreads among a thousand services, how long a lost update stays
 * lost, the traffic of rechecks in an idle cluster, and the memory per record.
 */
import { execFile } from 'node:child_process'
import { resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { promisify } from 'node:util'
import { idleCost, lostUpdate, statusSpread } from '../../harness/sim/registry-measurements.js'
import { repeatsOr, seedsOr } from '../lib/options.js'
import { quantile } from '../lib/statistics.js'
import type { Bench, Suite } from '../lib/suite.js'

const NODES = 50
const SERVICES = 20
const RECHECK_MS = 10_000
/** The target: a lost update is repaired within this many recheck intervals of virtual time. */
const REPAIR_INTERVALS_MAX = 1.1
const NODES_MISSING_UPDATE = [1, 25, 49]

export const registrySuite: Suite = {
  name: 'registry',
  description: 'simulated: updates among a thousand services, lost updates, recheck traffic, memory per record',
  plan: (options) => ({
    steps: 2 * repeatsOr(options, 1) + NODES_MISSING_UPDATE.length * repeatsOr(options, 3) + 2,
    seconds: 60,
  }),
  run: runRegistry,
}

async function runRegistry(bench: Bench): Promise<void> {
  const { record, miss } = bench
  // The simulations block this process, so a signal can only be handled between them.
  const step = async (what: string): Promise<void> => {
    await nextTurn()
    bench.step(what)
  }
  const { options } = bench
  const spread = {
    table: `Until another of ${NODES} nodes has a change among ${NODES * SERVICES} services (virtual time)`,
  }
  for (const lossRate of [0, 0.2]) {
    const row = `${lossRate * 100} % loss`
    for (const seed of seedsOr(options, 1)) {
      await step(`a change of status, ${row}`)
      const times = statusSpread({ nodes: NODES, servicesPerNode: SERVICES, changes: 200, lossRate, seed })
      for (const [column, q] of Object.entries({ p50: 0.5, p99: 0.99, max: 1 })) {
        record({ ...spread, row, column, unit: 'ms', better: 'lower', value: quantile(times, q) })
      }
    }
  }
  const lost = { table: 'Life of an update that gossip lost, rechecks every 10 s, no push/pull (virtual time)' }
  for (const unreachedNodes of NODES_MISSING_UPDATE) {
    for (const seed of seedsOr(options, 3)) {
      await step(`an update that ${unreachedNodes} nodes missed`)
      const value =
        lostUpdate({ nodes: NODES, unreachedNodes, recheckIntervalMs: RECHECK_MS, seed }) ?? Number.MAX_VALUE
      record({
        ...lost,
        row: `missed by ${unreachedNodes} of ${NODES}`,
        column: 'life',
        unit: 'ms',
        better: 'lower',
        value,
      })
      if (value > REPAIR_INTERVALS_MAX * RECHECK_MS)
        miss(`an update lost at ${unreachedNodes} nodes was not repaired in time`)
    }
  }
  bench.note(`\nTarget: a lost update is repaired within ${REPAIR_INTERVALS_MAX} recheck intervals.`)
  await step('rechecks at rest')
  recordQuiet(bench, `rechecks every ${RECHECK_MS / 1_000} s`, RECHECK_MS)
  recordQuiet(bench, 'no rechecks', 0)
  await step('memory of a record')
  const { bytesPerRecord } = await memoryOfARecord()
  record({ table: 'Heap', row: 'a record', column: 'bytes', unit: 'B', better: 'lower', value: bytesPerRecord })
}

function recordQuiet({ options, record }: Bench, row: string, recheckIntervalMs: number): void {
  const cost = idleCost({ nodes: NODES, servicesPerNode: SERVICES, seed: options.seed, recheckIntervalMs })
  const quiet = { table: 'Sent by a node at rest, without push/pulls and without what TCP and IP add', row }
  record({ ...quiet, column: 'in packets', unit: 'B/s', better: 'lower', value: cost.packetBytes })
  record({ ...quiet, column: 'on streams', unit: 'B/s', better: 'lower', value: cost.streamBytes })
  record({ ...quiet, column: 'streams', unit: '/s', better: 'lower', value: cost.streams })
}

async function memoryOfARecord(): Promise<{ readonly records: number; readonly bytesPerRecord: number }> {
  const program = resolve(import.meta.dirname, '../scenarios/registry-memory.ts')
  const { stdout } = await promisify(execFile)(process.execPath, ['--expose-gc', '--import', 'tsx', program])
  return JSON.parse(stdout) as { records: number; bytesPerRecord: number }
}
