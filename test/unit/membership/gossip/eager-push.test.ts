import { expect, it } from 'vitest'
import { SOURCE_FANOUT } from '../../../../src/membership/core/scaling.ts'
import { EagerPush } from '../../../../src/membership/gossip/eager-push.ts'

const LAN = { packetsPerSecond: 50, fanout: 3 }

/** Returns the times of all rounds up to `end`. `update` says which kind of update, if any, arrives at each time. */
function rounds(burst: EagerPush, end: number, update: (now: number) => 'own' | 'relayed' | undefined): number[] {
  const at: number[] = []
  for (let now = 0; now <= end; now++) {
    const kind = update(now)
    if (kind !== undefined) burst.start(kind === 'own', now)
    if (burst.takeRound(now) > 0) at.push(now)
  }
  return at
}

it('an update is sent immediately and then after 10, 20, 40 and 80 ms', () => {
  const burst = new EagerPush(LAN, 0)
  expect(rounds(burst, 1_000, (now) => (now === 5 ? 'own' : undefined))).toEqual([5, 15, 25, 45, 85])
  expect(burst.nextDeadline()).toBeUndefined()
})

it('a relayed update during a burst is sent after 10 ms instead of immediately', () => {
  const burst = new EagerPush(LAN, 0)
  const update = (now: number): 'own' | 'relayed' | undefined =>
    now === 0 ? 'own' : now === 50 ? 'relayed' : undefined
  expect(rounds(burst, 300, update).filter((at) => at >= 50)).toEqual([60, 70, 90, 130])
})

it('a relayed update gets only the given number of rounds, but a concurrent local update gets all rounds', () => {
  const relayed = new EagerPush(LAN, 0)
  relayed.start(false, 0, 3)
  expect(rounds(relayed, 300, () => undefined)).toEqual([0, 10, 20])
  const own = new EagerPush(LAN, 0)
  own.start(true, 0, 3)
  own.start(false, 0, 3)
  expect(rounds(own, 300, () => undefined)).toEqual([0, 10, 20, 40, 80])
})

it('a local update during a burst is sent immediately', () => {
  const burst = new EagerPush(LAN, 0)
  const update = (now: number): 'own' | undefined => (now === 0 || now === 50 ? 'own' : undefined)
  expect(rounds(burst, 300, update)).toEqual([0, 10, 20, 40, 50, 60, 70, 90, 130])
})

it('continuous updates never exceed the capacity and refill rate of the token bucket', () => {
  const burst = new EagerPush(LAN, 0)
  let count = 0
  for (let now = 0; now <= 10_000; now++) {
    burst.start(true, now)
    count += burst.takeRound(now)
  }
  expect(count).toBeLessThanOrEqual(100 + 50 * 10)
  expect(count).toBeGreaterThan(550)
})

it('the first round has a wide fanout for a local update and the normal fanout for a relayed update', () => {
  const own = new EagerPush(LAN, 0)
  own.start(true, 0)
  expect([own.takeRound(0), own.takeRound(10), own.takeRound(20)]).toEqual([SOURCE_FANOUT, 3, 3])
  const relayed = new EagerPush(LAN, 0)
  relayed.start(false, 0)
  expect(relayed.takeRound(0)).toBe(3)
})

it('a local update falls back to the normal fanout when there are too few tokens for a wide round', () => {
  const burst = new EagerPush(LAN, 0)
  const widths: number[] = []
  for (let i = 0; i < 4; i++) {
    burst.start(true, 10 * i)
    widths.push(burst.takeRound(10 * i))
  }
  expect(widths).toEqual([SOURCE_FANOUT, SOURCE_FANOUT, SOURCE_FANOUT, 3])
})

it('the last of many local updates in a row still gets a wide round', () => {
  const burst = new EagerPush(LAN, 0)
  for (let i = 0; i < 15; i++) {
    burst.start(true, 0)
    burst.takeRound(0)
  }
  expect(burst.takeRound(10)).toBe(SOURCE_FANOUT)
})

it('relayed updates leave five rounds of tokens in reserve for local updates', () => {
  const burst = new EagerPush({ packetsPerSecond: 1, fanout: 3 }, 0)
  expect(rounds(burst, 400, () => 'relayed')).toHaveLength(5)
  expect(rounds(burst, 400, (now) => (now === 0 ? 'own' : undefined))).toHaveLength(5)
})

it('a local update can use the reserve even if a relayed update arrives at the same time', () => {
  const burst = new EagerPush({ packetsPerSecond: 1, fanout: 3 }, 0)
  rounds(burst, 400, () => 'relayed')
  burst.start(true, 500)
  burst.start(false, 500)
  expect(burst.takeRound(500)).toBeGreaterThan(0)
})

it('a burst ends if there are no tokens, so that its timer does not spin', () => {
  const burst = new EagerPush({ packetsPerSecond: 0, fanout: 3 }, 0)
  burst.start(true, 0)
  expect(burst.takeRound(0)).toBe(0)
  expect(burst.nextDeadline()).toBeUndefined()
})

it('a round is not sent before its deadline', () => {
  const burst = new EagerPush(LAN, 0)
  burst.start(true, 0)
  expect(burst.takeRound(0)).toBeGreaterThan(0)
  expect(burst.nextDeadline()).toBe(10)
  expect(burst.takeRound(9.9)).toBe(0)
  expect(burst.takeRound(10)).toBe(LAN.fanout)
})
