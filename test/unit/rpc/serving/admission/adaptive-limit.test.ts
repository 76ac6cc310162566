/** The adaptive limit against models of services with random latency, over many seeds. Refused calls are not retried. */
import { expect, it } from 'vitest'
import { type Random, seededRandom } from '../../../../../src/base/random.ts'
import { AdaptiveLimit } from '../../../../../src/rpc/serving/admission/adaptive-limit.ts'
import { EventQueue } from '../../../../../src/testing/event-queue.ts'
import { itInFullSuite } from '../../../../support/suite-size.ts'

const TIMEOUT_MS = 1_500

interface Model {
  /** Calls that may be served at once. Further calls queue. */
  readonly poolSize: number
  readonly serviceMs: (random: Random, now: number) => number
  readonly perSecond: (now: number) => number
  /** Goodput is counted between these two instants. */
  readonly window: readonly [fromMs: number, toMs: number]
}

const exponential = (random: Random, meanMs: number): number => -Math.log(1 - random()) * meanMs

function simulate(seed: number, { poolSize, serviceMs, perSecond, window: [fromMs, toMs] }: Model) {
  const [random, time, limit] = [seededRandom(seed), new EventQueue(), new AdaptiveLimit()]
  const queued: (() => void)[] = []
  let [inFlight, answered, shed] = [0, 0, 0]
  const admit = (startedAt: number): void => {
    const concurrency = ++inFlight
    limit.recordStart(concurrency, TIMEOUT_MS)
    const end = (): void => {
      inFlight--
      const latencyMs = time.now - startedAt
      limit.recordEnd(concurrency, latencyMs, latencyMs < TIMEOUT_MS ? 'inTime' : 'late', time.now)
      if (time.now >= fromMs && latencyMs < TIMEOUT_MS) answered++
      queued.shift()?.()
    }
    const serve = (): void => time.at(time.now + serviceMs(random, time.now), end)
    if (concurrency <= poolSize) serve()
    else queued.push(serve)
  }
  const arrive = (): void => {
    const { now } = time
    if (inFlight < limit.limitFor(TIMEOUT_MS, now)) admit(now)
    else {
      limit.recordShed(TIMEOUT_MS, now)
      shed++
    }
    time.at(now + exponential(random, 1_000 / perSecond(now)), arrive)
  }
  time.at(0, arrive)
  time.runUntil(toMs)
  return { goodput: (answered * 1_000) / (toMs - fromMs), shed }
}

const runs = (count: number, model: Model) => Array.from({ length: count }, (_, seed) => simulate(seed + 1, model))

itInFullSuite(
  'rarely sheds a burst on a healthy service with widely varying latency, and never keeps it throttled',
  () => {
    const results = runs(100, {
      poolSize: Number.POSITIVE_INFINITY,
      serviceMs: (random) => Math.min(1_400, exponential(random, 300)),
      perSecond: (now) => (now < 5_000 ? 30 : 1_000),
      window: [8_000, 10_000],
    })
    expect(results.filter(({ shed }) => shed > 0).length).toBeLessThanOrEqual(3)
    expect(Math.min(...results.map(({ goodput }) => goodput))).toBeGreaterThan(900)
  },
)

it('keeps a pool with random service times above 80 % of its capacity of 100 calls a second', () => {
  const results = runs(20, {
    poolSize: 5,
    serviceMs: (random) => exponential(random, 50),
    perSecond: () => 300,
    window: [10_000, 30_000],
  })
  expect(Math.min(...results.map(({ goodput }) => goodput))).toBeGreaterThan(80)
})

it('follows a pool whose capacity drops to 25 calls a second during the overload', () => {
  const results = runs(20, {
    poolSize: 5,
    serviceMs: (random, now) => (now < 5_000 ? 50 : 200) + random(),
    perSecond: () => 300,
    // The calls that were admitted before the drop are late, and take until then to drain.
    window: [12_000, 20_000],
  })
  expect(Math.min(...results.map(({ goodput }) => goodput))).toBeGreaterThan(22)
})
