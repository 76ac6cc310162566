/** A lane with many calls makes the same decisions as a sorted array would, without visiting every call to make them. */
import { describe, expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { randomInt, seededRandom, shuffle } from '../../../../src/base/random.ts'
import { type QueuedCall, SlotLane } from '../../../../src/rpc/calls/slot-lane.ts'

const FIXED = new RpcError('OVERLOADED', 'at its limit', { executed: 'no' })
const SHED = new RpcError('OVERLOADED', 'shed', { executed: 'no', limit: 'adaptive' })

const positions = (calls: Iterable<QueuedCall>) => Array.from(calls, ({ position }) => position).join()

/** Makes calls that count each read of their position or deadline. */
function countingLane(length: number) {
  const lane = new SlotLane('users', [], 0)
  const counter = { reads: 0 }
  const read = (value: number): number => {
    counter.reads++
    return value
  }
  const calls = Array.from({ length }, (_, index) => {
    const queued = { duration: lane.estimate.durationOf('get') }
    return Object.defineProperties(queued, {
      position: { get: () => read(index + 1) },
      call: { get: () => ({ deadlineAt: read(60_000) }) },
    }) as QueuedCall
  })
  return { lane, calls, counter }
}

describe('the work of a lane', () => {
  it('grows at most 15-fold when ten times as many calls are requeued and removed in random order', () => {
    const readsFor = (length: number): number => {
      const { lane, calls, counter } = countingLane(length)
      const random = seededRandom(1)
      for (const call of shuffle(calls, random)) lane.add(call)
      for (const call of shuffle(calls, random)) lane.remove(call)
      expect(lane.size).toBe(0)
      return counter.reads
    }
    expect(readsFor(10_000) / readsFor(1_000)).toBeLessThan(15)
  })

  it('includes no scan for late calls while all calls have enough time, even after a late call has left', () => {
    const { lane, calls, counter } = countingLane(100)
    for (const sentAt of [0, 100, 200]) lane.handle({ type: 'answered', method: 'get', sentAt }, sentAt + 100)
    const urgent = { position: 101, duration: calls[0]!.duration, call: { deadlineAt: 500 } } as QueuedCall
    for (const call of [...calls, urgent]) lane.add(call)
    expect(positions(lane.findLateCalls(300))).toBe('101')
    lane.remove(urgent)
    lane.findLateCalls(350)
    counter.reads = 0
    expect([lane.findLateCalls(400), counter.reads]).toEqual([[], 0])
  })
})

describe('the decisions of a lane', () => {
  /** Finds the late calls, and the time at which the backlog ends, by visiting every call. */
  function predict(lane: SlotLane, calls: readonly QueuedCall[], now: number) {
    const late: QueuedCall[] = []
    let startAt = now
    for (const queued of calls) {
      if (late.length === 1_000) break
      const ms = lane.predictedMs(queued.duration)
      if (startAt + ms < lane.deadlineOf(queued.call)) startAt += ms * lane.estimate.delayFactor()
      else late.push(queued)
    }
    return { late, startAt }
  }

  it.each([1, 2, 3])('match those of a sorted array in a random workload with seed %i', (seed) => {
    const random = seededRandom(seed)
    const lane = new SlotLane('users', [], 0)
    const queued = new Set<QueuedCall>()
    const requeued = new Set<QueuedCall>()
    const remove = (call: QueuedCall): void => {
      lane.remove(call)
      queued.delete(call)
    }
    const seen = new Set<string>()
    let position = 0
    let lifoUntil = 0
    for (let step = 0, now = 0; step < 150; step++, now += randomInt(random, 500)) {
      const isShedding = step % 50 >= 40
      lane.handle({ type: 'arrived', refusal: isShedding ? SHED : FIXED }, now)
      const method = `method${randomInt(random, 3)}`
      for (let i = 0; i < 100; i++) lane.handle({ type: 'answered', method, sentAt: now - 200 * random() }, now)

      const timeoutMs = [300, 2_000, 20_000, 60_000][randomInt(random, 4)]!
      const duration = lane.estimate.durationOf(method)
      for (let left = randomInt(random, step % 30 === 0 ? 3_000 : 100); left > 0; left--) {
        const call = { position: ++position, duration, call: { deadlineAt: now + timeoutMs, timeoutMs } } as QueuedCall
        lane.add(call)
        queued.add(call)
      }
      for (const call of shuffle([...queued], random).slice(0, queued.size * 0.3)) {
        remove(call)
        if (random() < 0.2) lane.remove(call)
        else {
          lane.add(call)
          queued.add(call)
          requeued.add(call)
        }
      }

      const rank = (call: QueuedCall): number => call.position + (requeued.has(call) ? 0 : position)
      const expected = [...queued].sort((a, b) => rank(a) - rank(b))
      expect(lane.newestIfShedding).toBe(isShedding ? expected.at(-1) : undefined)
      if (now < lifoUntil) expected.reverse()
      expect([lane.size, positions(lane.inOrder(now))]).toEqual([expected.length, positions(expected)])

      const { late, startAt } = predict(lane, expected, now)
      expect(positions(lane.findLateCalls(now))).toBe(positions(late))
      const endAt = isShedding ? now : startAt + duration.ms
      const admits = [-0.001, 0.001].map((ms) => lane.tryAdmit({ method, deadlineAt: endAt + ms }, now))
      expect(admits).toEqual([false, true])

      for (const call of late) remove(call)
      if (late.length > 0) lane.handle({ type: 'gaveUp' }, now)
      if (late.length > 0 && isShedding) lifoUntil = now + 5_000
      seen.add(`${now < lifoUntil ? 'lifo' : 'fifo'}, ${late.length > 0 ? 'late' : 'in time'}`)
    }
    expect(seen.size).toBe(4)
  })
})
