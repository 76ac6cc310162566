/** The shared body of the flood tests: a flooded node must keep serving a legitimate caller with bounded memory. */

import { expect } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import { until } from '../until.ts'
import type { FloodRequests, VictimState } from './flood/program.ts'

export interface FloodPlan {
  readonly frames: number
  readonly seed: number
  /** How long the legitimate caller runs before the baseline memory is measured. */
  readonly warmupMs: number
}

const MIB = 1024 * 1024
/**
 * The memory that open hostile connections may hold under the node's limits, plus garbage. Without the limits it would
 * be gigabytes.
 */
const HELD_MIB_MAX = 400
/** The memory that may remain after the attacker has disconnected. */
const LEFT_MIB_MAX = 32
/** Frames per second of a flood that does not saturate two cores. */
const STEADY_FRAMES = 2_500
const FLOOD_TIMEOUT_MS = 600_000
const HANG_GUARD = { within: 30_000 }
const REASONS = [
  ...['no-hello', 'wrong-cluster', 'hello-timeout', 'closed-before-hello', 'frame-too-large', 'bad-method-id'],
  ...['refused-invalid-argument', 'duplicate-call-id', 'unexpected-frame', 'unknown-frame', 'late-credit'],
  ...['credit-overflow', 'item-beyond-credit', 'too-many-messages', 'piece-too-small', 'too-many-connections'],
]

export async function expectHonestServed({ frames, seed, warmupMs }: FloodPlan): Promise<void> {
  const owner = new ProcessOwner()
  const file = await owner.bundle('test/support/rpc/flood/program.ts')
  try {
    const start = (name: string) => owner.fork<FloodRequests>(file, { name, execArgv: ['--expose-gc'] })
    const [victim, honest, attacker] = [start('victim'), start('honest'), start('attacker')]
    const port = await victim.request('listen')
    await honest.request('call', port, 16)
    await new Promise((resolve) => setTimeout(resolve, warmupMs))
    const before = await victim.request('memory')
    await honest.request('report')

    const { ms } = await attacker.requestWithin(FLOOD_TIMEOUT_MS, 'flood', { port, frames, concurrency: 64, seed })
    const during = await honest.request('report')
    await until(
      'connections without a hello are closed',
      async () => {
        return ((await victim.request('memory')).drops['hello-timeout'] ?? 0) > 0
      },
      HANG_GUARD,
    )
    let held = await victim.request('memory')
    await until(
      'all pending connections are accepted',
      async () => {
        const { connections } = held
        held = await victim.request('memory')
        return held.connections <= connections
      },
      HANG_GUARD,
    )
    await attacker.request('leave')
    await until(
      'only the legitimate caller has a connection and running calls',
      async () => {
        const { callers, connections, inFlight } = await victim.request('memory')
        return connections === 1 && callers[0] === 'honest' && inFlight <= 16
      },
      HANG_GUARD,
    )
    const after = await victim.request('memory')

    // In an unpaced flood, a connection may close before the node reads it. In a paced flood, the node sees every
    // attack.
    await honest.request('report')
    await attacker.requestWithin(FLOOD_TIMEOUT_MS, 'flood', {
      port,
      frames,
      concurrency: 64,
      seed,
      perSecond: STEADY_FRAMES,
    })
    await attacker.request('leave')
    const steady = await honest.request('report')
    const { drops } = await victim.request('memory')
    await honest.request('stop')

    const size = ({ heapBytes, rssBytes }: VictimState): string =>
      [heapBytes, rssBytes].map((bytes) => (bytes / MIB).toFixed(0)).join('/')
    process.stdout.write(
      `flood (seed ${seed}): ${frames} frames in ${ms} ms, ${during.answered} calls answered meanwhile; heap with ` +
        `buffers/rss MiB before, held, after: ${[before, held, after].map(size).join(', ')}; ${JSON.stringify(drops)}\n`,
    )
    expect(during.failures, `seed ${seed}`).toEqual([])
    expect(during.answered).toBeGreaterThan(0)
    // An attacker with enough connections can occupy all concurrency slots of a service.
    expect(
      steady.failures.filter((failure) => !/is at its concurrency limit|is the caller's fair share/.test(failure)),
    ).toEqual([])
    expect(steady.failures.length).toBeLessThan(steady.answered / 100)
    for (const state of [held, after]) {
      const max = (state === held ? HELD_MIB_MAX : LEFT_MIB_MAX) * MIB
      expect(state.heapBytes - before.heapBytes, `seed ${seed}`).toBeLessThan(max)
    }
    for (const reason of REASONS) expect(drops[reason], `${reason} (seed ${seed})`).toBeGreaterThan(0)
  } finally {
    await owner.stop()
  }
}
