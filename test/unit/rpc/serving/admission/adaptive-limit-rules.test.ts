/** Each rule of the adaptive limit, with a scripted series of finished calls. */
import { expect, it } from 'vitest'
import { AdaptiveLimit, type Ending } from '../../../../../src/rpc/serving/admission/adaptive-limit.ts'

const NO_LIMIT = Number.POSITIVE_INFINITY

class Method {
  readonly adaptive = new AdaptiveLimit()
  now = 0

  constructor() {
    this.end(1, 1, 10)
    this.now = 10
  }

  /** Ends `count` equal calls, 10 ms apart. */
  end(count: number, concurrency: number, latencyMs: number, ending: Ending = 'inTime'): this {
    for (let index = 0; index < count; index++) {
      this.now += 10
      this.adaptive.recordStart(concurrency, 1_000)
      this.adaptive.recordEnd(concurrency, latencyMs, ending, this.now)
    }
    return this
  }

  /** Builds up a queue of 50 calls. */
  queue(msPerCall = 10): this {
    for (let concurrency = 1; concurrency <= 50; concurrency++) this.end(1, concurrency, concurrency * msPerCall)
    return this
  }

  shed(): this {
    this.adaptive.recordShed(1_000, this.now)
    return this
  }

  limit(timeoutMs = 1_005, blockedMs = 0, isInner = false): number {
    return this.adaptive.limitFor(timeoutMs, this.now, blockedMs, isInner)
  }
}

const queued = (): Method => new Method().queue()

it('admits 85 % of the calls that fit the timeout, and more before the first refusal', () => {
  expect(queued().shed().limit()).toBe(85)
  expect(queued().shed().end(300, 50, 500).limit()).toBe(85)
  expect(queued().limit()).toBeGreaterThan(110)
})

it('admits more inner calls, and fewer calls that block the event loop', () => {
  expect(queued().shed().limit(1_005, 0, true)).toBe(341)
  expect(queued().limit(1_005, 400)).toBe(20)
})

it('predicts nothing for a timeout far above the latency, or from old measurements', () => {
  const method = queued()
  expect(method.limit(60_000)).toBe(NO_LIMIT)
  method.now += 3_000
  expect([method.limit(), method.adaptive.shortLimitFor(1_000, method.now, true)]).toEqual([NO_LIMIT, NO_LIMIT])
})

it('does not begin to shed if most calls bypass the queue', () => {
  const method = queued()
  for (let round = 0; round < 20; round++) method.end(1, 50, 500).end(4, 50, 1)
  expect(method.limit()).toBe(NO_LIMIT)
})

it('does not begin to shed calls that may be long polls until their number has doubled', () => {
  expect(new Method().queue(250).limit(10_000)).toBeGreaterThan(80)
})

it('does not begin to shed at the concurrency at which an inner call was first shed', () => {
  expect(new Method().end(1, 500, 8_000, 'innerCallShed').limit()).toBe(501)
})

it('tries a limit at once if most calls are late at a constant concurrency', () => {
  const method = new Method().end(1_000, 50, 10).end(100, 50, 2_000, 'late')
  expect(method.limit()).toBe(21)
})

it('needs less evidence of a queue if calls are late', () => {
  const callsUntilDetected = (ending: Ending): number => {
    const method = new Method()
    let count = 0
    while (!method.adaptive.hasSeenQueueing && ++count < 100) method.end(1, count, count * (count % 2 ? 5 : 15), ending)
    return count
  }
  expect(callsUntilDetected('late')).toBeLessThan(callsUntilDetected('inTime'))
})

it('lowers the limit only for late calls that it admitted itself, and only until shedding ends', () => {
  const method = queued().shed()
  expect(method.end(45, 50, 500, 'late').limit()).toBe(85)
  expect(method.end(45, 50, 500, 'late').limit()).toBeLessThan(50)
  expect(method.end(150, 50, 500, 'late').shed().limit()).toBe(85)
})

it('ignores the calls that overlap a stall', () => {
  const method = queued().shed()
  method.now += 800
  expect(method.end(20, 50, 1_300, 'late').limit()).toBe(85)
})

it('lets calls that were cut short lower the limit, but not raise it', () => {
  expect(queued().shed().end(8, 100, 500, 'cutShort').limit()).toBe(85)
  expect(queued().shed().end(8, 50, 900, 'cutShort').limit()).toBeLessThan(70)
})

it('drops the limit when latency no longer follows concurrency, or calls run alone', () => {
  expect(queued().end(100, 200, 500).adaptive.hasSeenQueueing).toBe(false)
  expect(queued().end(100, 1, 10).end(500, 1, 10).adaptive.hasSeenQueueing).toBe(false)
})

it('measures one call in 16 of a very quick method', () => {
  const { adaptive } = new Method().end(100, 2, 1)
  expect(Array.from({ length: 32 }, () => adaptive.wantsSample(2)).filter(Boolean)).toHaveLength(2)
})

it('shortens the queue after 1.5 timeouts of shedding, and further for calls with low priority', () => {
  const method = queued().end(1, 50, 501).shed().end(140, 50, 501).shed()
  const limits = (): number[] => [false, true].map((isLow) => method.adaptive.shortLimitFor(1_000, method.now, isLow))
  expect(limits()).toEqual([NO_LIMIT, 50])
  method.end(10, 50, 501).shed()
  expect(limits()).toEqual([50, 25])
  expect(method.adaptive.current(method.now)).toBe(50)
})

it('shortens a queue that has grown slowly at the first refusal', () => {
  const method = queued().end(50, 70, 701).shed()
  expect(method.adaptive.shortLimitFor(1_000, method.now)).toBe(50)
})

it('keeps enough calls in a short queue to fill a slow pool', () => {
  const method = new Method()
  for (let count = 1; count <= 80; count++) method.end(1, count, Math.max(2_000, count * 100))
  expect(method.adaptive.shortLimitFor(60_000, method.now, true)).toBeGreaterThanOrEqual(20)
})
