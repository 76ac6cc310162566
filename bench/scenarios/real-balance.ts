/**
 * Measures load balancing with real processes. One process calls three instances in closed loops, and the event loop of
 * one instance is blocked most of the time. The order of the policies rotates each round, so that drift in the
 * machine's speed favours no policy.
 */
import type { SelectionPolicy } from '../../src/base/service-types.ts'
import { ProcessCluster } from '../lib/cluster.ts'
import type { ClosedLoad } from '../lib/protocol.ts'
import type { Bench } from '../lib/suite.ts'

const CALLEES = 3
const STALL = { blockedMs: 280, periodMs: 300 }
const POLICIES: readonly (SelectionPolicy | undefined)[] = [undefined, 'random', 'least-pending']
const TABLE = `Real processes, 16 calls in flight, one of ${CALLEES} is blocked for ${STALL.blockedMs} ms in ${STALL.periodMs}`

export async function runRealBalance(bench: Bench): Promise<void> {
  const { owner, options } = bench
  const cluster = new ProcessCluster({ file: await bench.program('node'), owner, options })
  try {
    const add = async (...services: string[]) => (await cluster.add({ servicesOf: () => services })).worker
    const slow = await add('balance')
    for (let i = 1; i < CALLEES; i++) await add('balance')
    const caller = await add()
    if (!(await caller.request('waitForInstances', 'balance', CALLEES)))
      throw new Error('the caller does not see the services')
    const load = { what: { kind: 'small' }, service: 'balance', inFlight: 16, warmupMs: 200 } as const
    for (let round = 0; round < options.repeats; round++) {
      const turns = POLICIES.map((_, index) => POLICIES[(round + index) % POLICIES.length])
      for (const column of ['all healthy', 'one slow'] as const) {
        await slow.request('block', column === 'all healthy' ? 0 : STALL.blockedMs, STALL.periodMs)
        for (const policy of turns) {
          const measured: ClosedLoad = { ...load, durationMs: options.quick ? 300 : 800, ...(policy && { policy }) }
          const { count, seconds, errors } = await caller.request('closedLoad', measured)
          const row = policy ?? 'default'
          bench.record({ table: TABLE, row, column, unit: '/s', better: 'higher', value: count / seconds })
          if (errors > 0) bench.miss(`${row}, ${column}: ${errors} calls failed`)
        }
      }
    }
  } finally {
    await cluster.stop()
  }
}
