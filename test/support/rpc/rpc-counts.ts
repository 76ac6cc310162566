/** The shared body of the leak tests: many calls must all be answered correctly and leave no resources behind. */

import { expect } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { CountsPlan, CountsRequests, CountsResult } from './rpc-counts-program.ts'

const MIB = 1024 * 1024
/**
 * Allows for noise from the garbage collector and the JIT compiler. Leaking one object per call would cost hundreds of
 * MiB for a million calls.
 */
const HEAP_GROWTH_MAX = 3 * MIB

export async function expectNothingLeft(plan: CountsPlan): Promise<void> {
  const owner = new ProcessOwner()
  const file = await owner.bundle('test/support/rpc/rpc-counts-program.ts')
  try {
    const program = owner.fork<CountsRequests>(file, { execArgv: ['--expose-gc'] })
    const result = await program.requestWithin(Number.POSITIVE_INFINITY, 'count', plan)
    process.stdout.write(`counts: ${describeResult(result)}\n`)
    const { concurrent, before, afterPlain, afterSignal, listeners, wrong, inFlight } = result
    expect(concurrent).toMatchObject({ answered: plan.concurrent, connections: 1 })
    expect({ wrong, inFlight }).toEqual({ wrong: 0, inFlight: 0 })
    expect([afterPlain.handles, afterSignal.handles]).toEqual([before.handles, before.handles])
    expect(afterPlain.heapBytes - before.heapBytes).toBeLessThan(HEAP_GROWTH_MAX)
    expect(afterSignal.heapBytes - before.heapBytes).toBeLessThan(HEAP_GROWTH_MAX)
    expect(listeners.most).toBeGreaterThanOrEqual(1)
    expect(listeners.most).toBeLessThanOrEqual(3)
    expect(listeners.atEnd).toBe(0)
  } finally {
    await owner.stop()
  }
}

function describeResult({
  concurrent,
  before,
  afterPlain,
  afterSignal,
  callsPerSecond,
  listeners,
}: CountsResult): string {
  const mib = (bytes: number): string => (bytes / MIB).toFixed(2)
  const heaps = [before, afterPlain, afterSignal].map(({ heapBytes }) => mib(heapBytes)).join(', ')
  const handles = [before, afterPlain, afterSignal].map((each) => each.handles).join(', ')
  return (
    `${concurrent.answered} at once on ${concurrent.connections} connection in ${concurrent.ms} ms; ` +
    `then ${callsPerSecond.plain}/s, with a signal ${callsPerSecond.signal}/s; heap MiB before, after, after with a ` +
    `signal: ${heaps}; rss MiB ${mib(before.rssBytes)}, ${mib(afterPlain.rssBytes)}, ${mib(afterSignal.rssBytes)}; ` +
    `handles ${handles}; listeners at most ${listeners.most}, at the end ${listeners.atEnd}`
  )
}
