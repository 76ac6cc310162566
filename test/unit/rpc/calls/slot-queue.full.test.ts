import { describe, expect, it } from 'vitest'
import { type QueuedCall, SlotLane } from '../../../../src/rpc/calls/slot-lane.ts'
import { candidate } from '../../../support/rpc/rpc-fakes.ts'

describe('calls that are queued for instances which were frozen for 12 s', () => {
  it.each(['just started', 'served calls'])(
    'are not rejected if they can still be answered, when the instances had %s before',
    (before) => {
      const lane = new SlotLane('s', [candidate('a')], 0)
      const duration = lane.estimate.durationOf('get')
      const add = (position: number): void =>
        lane.add({ position, duration, call: { deadlineAt: 20_000 } } as QueuedCall)
      for (let i = 1; i <= 10_000; i++) add(i)
      let now = 0
      if (before === 'served calls')
        for (; now < 1_000; now += 5) lane.handle({ type: 'answered', method: 'get', sentAt: now - 10 }, now)
      const frozenAt = now
      now += 12_000
      lane.estimate.handleStall()
      const expectNoneLate = (): void => expect(lane.findLateCalls(now).length).toBe(0)
      for (let i = 0; i < 500; i++, now += 0.1) {
        lane.handle({ type: 'answered', method: 'get', sentAt: frozenAt + i / 10 }, now) // These calls were sent before or during the freeze.
        expectNoneLate()
      }
      for (let i = 0; i < 500; i++, now += 0.1) {
        lane.handle({ type: 'answered', method: 'get', sentAt: now - 10 }, now)
        expectNoneLate()
      }
      expect(duration.ms).toBeCloseTo(10, 0)
      // Ten calls are answered per millisecond and 10,000 are queued, so a new call waits for about a second.
      const hasTime = (ms: number): boolean => lane.tryAdmit({ method: 'get', deadlineAt: now + ms }, now)
      expect([hasTime(900), hasTime(1_100)]).toEqual([false, true])
    },
  )
})
