import { expect, it } from 'vitest'
import type { Clock } from '../../../../src/base/clock.ts'
import type { Call } from '../../../../src/rpc/calls/call.ts'
import { SlotQueue } from '../../../../src/rpc/calls/slot-queue.ts'
import type { WaitingCalls } from '../../../../src/rpc/calls/waiting-calls.ts'

it('keeps a bounded reserve for other services when one service has filled the queue', () => {
  // Time does not pass, so no call leaves the queue.
  const clock = { monotonicMs: () => 0, setTimeout: () => ({}) } as unknown as Clock
  const queue = new SlotQueue({ clock, waiting: { add: () => ({}) } as unknown as WaitingCalls })
  const fill = (service: string): number => {
    const call = { service, method: 'get', deadlineAt: 60_000 } as Call
    const before = queue.size
    expect(() => {
      while (queue.size < 130_000) void queue.untilReleased(queue.enter(call, () => [], undefined, undefined))
    }).toThrow('no free capacity')
    return queue.size - before
  }
  expect(fill('reports')).toBe(100_000)
  expect(fill('payments')).toBe(2_000)
  for (let index = 0; index < 12; index++) fill(`service-${index}`)
  expect(queue.size).toBe(120_000)
})
