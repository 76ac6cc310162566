import { describe, expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { type QueuedCall, SlotLane } from '../../../../src/rpc/calls/slot-lane.ts'

const FIXED = new RpcError('OVERLOADED', 'at its limit', { executed: 'no' })
const SHED = new RpcError('OVERLOADED', 'shed', { executed: 'no', limit: 'adaptive' })

function laneAfter(refusal: RpcError): SlotLane {
  const lane = new SlotLane('users', [], 0)
  lane.handle({ type: 'arrived', refusal }, 0)
  return lane
}

function enqueue(lane: SlotLane, position: number, deadlineAt = 500): QueuedCall {
  const queued = { position, duration: lane.estimate.durationOf('get'), call: { deadlineAt } } as QueuedCall
  lane.add(queued)
  return queued
}

const positions = (calls: Iterable<QueuedCall>) => [...calls].map(({ position }) => position)

describe('the probes of a lane', () => {
  /** Returns the intervals between the first seven probes. `react` runs after each probe. */
  function intervals(lane: SlotLane, react: (now: number) => void = () => {}): number[] {
    const times = [0]
    for (let now = 0; now < 10_000 && times.length <= 7; now += 50) {
      if (lane.takeProbes(now) === 0) continue
      times.push(now)
      react(now)
    }
    return times.slice(1).map((time, i) => time - times[i]!)
  }

  it('double in size up to 1,024 calls, and restart at one call after a refusal', () => {
    const lane = laneAfter(FIXED)
    const sizes = Array.from({ length: 12 }, (_, i) => lane.takeProbes(50 * i))
    expect(sizes).toEqual([0, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 1_024])
    lane.handle({ type: 'refused', refusal: FIXED, sentAt: 550 }, 550)
    expect([lane.takeProbes(600), lane.takeProbes(700)]).toEqual([1, 2])
  })

  it('back off to one per second while they are refused', () => {
    const lane = laneAfter(FIXED)
    const refuse = (now: number) => lane.handle({ type: 'refused', refusal: FIXED, sentAt: now }, now)
    expect(intervals(lane, refuse)).toEqual([50, 50, 100, 200, 400, 800, 1_000])
  })

  it('begin with a backoff under load shedding, and stay 200 ms apart however many calls arrive', () => {
    const lane = laneAfter(SHED)
    const arrive = (now: number) => {
      for (const refusal of [SHED, undefined]) lane.handle({ type: 'arrived', refusal }, now)
    }
    expect(intervals(lane, arrive)).toEqual([200, 400, 200, 200, 200, 200, 200])
  })

  it('reset their backoff after an answer, but only halve it under load shedding', () => {
    const lastInterval = (refusal: RpcError) => {
      const lane = laneAfter(refusal)
      return intervals(lane, (now) => {
        lane.handle({ type: 'refused', refusal, sentAt: now }, now)
        lane.handle({ type: 'answered', method: 'get', sentAt: now }, now)
      }).at(-1)
    }
    expect([FIXED, SHED].map(lastInterval)).toEqual([100, 400])
  })

  it('replace a call that the callee had queued at once, unless the call was shed', () => {
    const probesAfter = (refusal: RpcError, ms: number) => {
      const lane = laneAfter(FIXED)
      lane.takeProbes(1_000)
      lane.handle({ type: 'refused', refusal, sentAt: 1_000 - ms }, 1_000)
      return lane.takeProbes(1_000)
    }
    expect([probesAfter(FIXED, 101), probesAfter(FIXED, 100), probesAfter(SHED, 101)]).toEqual([1, 0, 0])
  })

  it('use the newest call only under load shedding', () => {
    const newest = (refusal: RpcError) => {
      const lane = laneAfter(refusal)
      const calls = [3, 2, 1].map((position) => enqueue(lane, position))
      const before = lane.newestIfShedding?.position
      lane.remove(calls[0]!)
      return [before, lane.newestIfShedding?.position]
    }
    expect([SHED, FIXED].flatMap(newest)).toEqual([3, 2, undefined, undefined])
  })
})

describe('the order of a lane', () => {
  it('keeps the position of a call that is queued again', () => {
    const lane = laneAfter(FIXED)
    const calls = [1, 2, 3, 4, 5].map((position) => enqueue(lane, position))
    for (const i of [1, 0, 2]) {
      lane.remove(calls[i]!)
      lane.add(calls[i]!)
    }
    expect(positions(lane.inOrder(0))).toEqual([1, 2, 3, 4, 5])
    lane.remove(calls[1]!)
    expect(positions(lane.inOrder(0))).toEqual([1, 3, 4, 5])
  })

  it('is LIFO for 5 s after a call was given up, but only under load shedding', () => {
    const orderAt = (refusal: RpcError, now: number) => {
      const lane = laneAfter(refusal)
      for (const position of [3, 4, 1, 2]) enqueue(lane, position)
      lane.handle({ type: 'gaveUp' }, 0)
      return positions(lane.inOrder(now)).join('')
    }
    expect([orderAt(SHED, 4_999), orderAt(SHED, 5_000), orderAt(FIXED, 0)]).toEqual(['4321', '1234', '1234'])
  })
})

describe('the predictions of a lane', () => {
  /** At time 300, a call takes 100 ms and delays the calls behind it by 50 ms. */
  function measuredLane(): SlotLane {
    const lane = laneAfter(FIXED)
    for (const sentAt of [0, 100, 200]) lane.handle({ type: 'answered', method: 'get', sentAt }, sentAt + 100)
    for (const position of [1, 2, 3]) enqueue(lane, position)
    return lane
  }

  it('reject the calls that would miss their deadline behind the backlog', () => {
    const lane = measuredLane()
    expect(positions(lane.findLateCalls(300))).toEqual([3])
    const admit = (deadlineAt: number) => lane.tryAdmit({ method: 'get', deadlineAt }, 300)
    expect([500, 501, 550, 551].map(admit)).toEqual([false, true, false, true])
    expect(lane.tryAdmit({ method: 'get', deadlineAt: 1_100 }, 1_000)).toBe(false)
  })

  it('are not used once the instances shed load', () => {
    const lane = measuredLane()
    lane.findLateCalls(300)
    lane.handle({ type: 'arrived', refusal: SHED }, 300)
    expect(lane.tryAdmit({ method: 'get', deadlineAt: 301 }, 300)).toBe(true)
    expect(lane.findLateCalls(499)).toEqual([])
  })

  it('reserve a quarter of the timeout, up to 500 ms, only under load shedding', () => {
    const deadlines = (refusal: RpcError) =>
      [400, 4_000].map((ms) => laneAfter(refusal).deadlineOf({ deadlineAt: ms, timeoutMs: ms }))
    expect([SHED, FIXED].flatMap(deadlines)).toEqual([300, 3_500, 400, 4_000])
  })

  it('reject a call that would start before its deadline but finish after it', () => {
    const lane = measuredLane()
    for (const call of [...lane.inOrder(300)].slice(1)) lane.remove(call)
    expect([399, 400].map((now) => positions(lane.findLateCalls(now)))).toEqual([[], [1]])
  })

  it('find a late call behind the 1,000 calls that the previous tick gave up', () => {
    const lane = measuredLane()
    for (let position = 4; position <= 1_002; position++) enqueue(lane, position)
    enqueue(lane, 1_003, 400)
    expect(lane.findLateCalls(300).length).toBe(1_000)
    for (const call of [...lane.inOrder(300)].slice(0, -1)) lane.remove(call)
    expect(positions(lane.findLateCalls(300))).toEqual([1_003])
  })

  it('give up at most 1,000 calls at a time', () => {
    const lane = laneAfter(FIXED)
    for (let position = 1; position <= 1_001; position++) enqueue(lane, position)
    expect(lane.findLateCalls(500).length).toBe(1_000)
  })
})
