/** The limits of a publisher's pending, queued and held events for a given heap limit. */

import { expect, it, onTestFinished } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { Deadlines } from '../../../src/base/deadlines.ts'
import { Backlogs } from '../../../src/events/backlogs/backlogs.ts'
import { UnresponsiveNodes } from '../../../src/events/backlogs/unresponsive-nodes.ts'
import type { StoredEvent } from '../../../src/events/delivery.ts'
import { HeldBudget } from '../../../src/events/groups/held-budget.ts'
import { newBudget } from '../../support/budgets.ts'

const MIB = 1024 * 1024
const never = new Promise<never>(() => {})

/** Queues whose nodes never answer. */
function stalledQueues(heapMib: number) {
  const evicted: string[] = []
  const backlogs = new Backlogs(
    systemClock,
    new Deadlines(systemClock.monotonicMs, systemClock),
    { budget: newBudget(heapMib), isLow: () => false },
    ({ to }, isEvicted) => {
      if (isEvicted) evicted.push(to.node)
      return never
    },
  )
  const add = (node: string, size: number, isUnresponsive = true): boolean =>
    backlogs.tryAdd({ stored: { size } as StoredEvent, to: { node, groups: [] }, queuedAt: 0 }, isUnresponsive)
  return { backlogs, evicted, add }
}

/** Counts how often `tryAdd` succeeds. */
function fill(tryAdd: () => boolean): number {
  let count = 0
  while (count < 1_000_000 && tryAdd()) count++
  return count
}

it.each([30, 200, 10_000, MIB, 16 * MIB])(
  'with a heap limit of 2 GB, a stalled node gets a queue of 64 MiB and a window of 4 MiB for events of %i bytes',
  (size) => {
    const { add } = stalledQueues(2_000)
    const [queued, inFlight] = [Math.floor((64 * MIB) / (size + 1_024)), Math.ceil((4 * MIB) / (3 * size + 4_096))]
    expect(fill(() => add('stalled', size))).toBeGreaterThanOrEqual(queued + inFlight)
  },
)

it.each([
  { heapMib: 2_000, size: 50, count: 100_000 },
  { heapMib: 2_000, size: MIB / 2, count: 128 },
  { heapMib: 96, size: 50, count: 12_500 },
  { heapMib: 96, size: MIB / 2, count: 16 },
])('with a heap limit of $heapMib MiB, a group holds $count events of $size bytes', ({ heapMib, size, count }) => {
  const budget = new HeldBudget(
    { budget: newBudget(heapMib), isLow: () => false },
    () => 0,
    () => {},
  )
  const hold = (): boolean => {
    if (!budget.hasCapacity('audit', size)) return false
    budget.record('audit', 'events', 1)
    budget.record('audit', 'bytes', size)
    return true
  }
  expect(fill(hold)).toBe(count)
})

it('lets a burst for a responsive node use the whole shared limit, until the node is unresponsive', () => {
  const { add } = stalledQueues(2_000)
  for (let n = 0; n < 200; n++) expect(add('behind', MIB, false)).toBe(true)
  expect([add('behind', MIB, true), add('behind', MIB, false)]).toEqual([false, false])
})

it('evicts from the longest queue when all queues together are at their limit', async () => {
  const { backlogs, evicted, add } = stalledQueues(64)
  fill(() => add('stalled', MIB))
  expect([...backlogs.queued()]).toHaveLength(8)
  expect([1, 2, 3].map(() => add('healthy', MIB))).toEqual([true, true, true])
  await undefined
  expect(evicted).toEqual(['stalled', 'stalled'])
})

it('limits pending calls to a quarter of the heap limit, except for nodes with few pending calls', () => {
  const nodes = new UnresponsiveNodes('publisher', systemClock, { budget: newBudget(128), isLow: () => false })
  onTestFinished(() => nodes.close())
  void nodes.wait('stalled', never, 31 * MIB)
  void nodes.wait('healthy', never, 10_000)
  expect(nodes.isAtLimit('stalled')).toBe(false)
  void nodes.wait('stalled', never, MIB)
  expect([nodes.isAtLimit('stalled'), nodes.isAtLimit('healthy')]).toEqual([true, false])
})
