/** When a node that takes over an ID reports the previous run as lost. */
import { describe, expect, it, vi } from 'vitest'
import type { ShoalError } from '../../../src/index.ts'
import { reportTakeover } from '../../../src/once/interruptions.ts'
import type { Lease } from '../../../src/once/lease.ts'
import type { OnceParts } from '../../../src/once/lease-client.ts'

const RUNNING: Lease = { id: 'job', node: 'a', boot: 'one', run: 1, again: true, phase: 'runs', step: 2, keepMs: 1_000 }

/** Returns the codes of the faults. `bootId` is the boot ID under which this node knows the owner, if it does. */
function takeOver(replaced: Lease[], conflict: Lease | undefined, bootId?: string): string[] {
  const codes: string[] = []
  const parts = {
    node: { report: (error: ShoalError) => codes.push(error.code) },
    roster: { member: () => (bootId === undefined ? undefined : { bootId, isSuspect: false }) },
    log: { record: vi.fn(), countOutcome: vi.fn(), countMissed: vi.fn() },
  }
  reportTakeover(parts as unknown as OnceParts, replaced, conflict)
  return codes
}

describe('a claim that replaces a running lease', () => {
  it('reports the run if no arbiter defends it', () => {
    expect(takeOver([RUNNING], undefined)).toEqual(['RUN_INTERRUPTED'])
  })

  it('reports the run if an arbiter defends it, but this node knows that its owner is gone or has restarted', () => {
    expect(takeOver([RUNNING], RUNNING)).toEqual(['RUN_INTERRUPTED'])
    expect(takeOver([RUNNING], RUNNING, 'two')).toEqual(['RUN_INTERRUPTED'])
  })

  it('reports nothing if both an arbiter and this node consider the owner alive', () => {
    expect(takeOver([RUNNING], RUNNING, 'one')).toEqual([])
  })

  it('reports nothing if an arbiter knows how the run ended', () => {
    expect(takeOver([RUNNING], { ...RUNNING, phase: 'ended', step: 3 })).toEqual([])
    expect(takeOver([RUNNING, { ...RUNNING, phase: 'free', step: 3 }], undefined)).toEqual([])
  })
})
