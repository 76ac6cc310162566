/** Programs depend on the timing of health checks, so this table gives the time of each check and verdict. */
import { expect, it } from 'vitest'
import { HealthProbe } from '../../../../src/node/services/health-probe.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

type Outcome = 'pass' | 'fail' | 'hang' | 'fail after 3 s'

/** All times are in seconds. */
interface Case {
  readonly name: string
  /** The last outcome repeats. */
  readonly outcomes: readonly Outcome[]
  readonly options?: { interval?: number; failures?: number; successes?: number; delay?: number }
  readonly startsHealthy?: boolean
  readonly until?: number
  readonly checks: readonly number[]
  readonly verdicts: readonly string[]
}

const OPTIONS = { interval: 10_000, timeout: 2_000, failures: 3, successes: 1, delay: 0 }

const CASES: Case[] = [
  {
    name: 'a check that passes runs at once, and then at each interval',
    outcomes: ['pass'],
    checks: [0, 10, 20, 30],
    verdicts: ['healthy at 0'],
  },
  {
    name: 'the first check waits for the delay',
    outcomes: ['pass'],
    options: { delay: 7_000 },
    checks: [7, 17, 27],
    verdicts: ['healthy at 7'],
  },
  {
    name: 'a new service is checked every second until a check passes',
    outcomes: ['fail', 'fail', 'pass'],
    checks: [0, 1, 2, 12, 22, 32],
    verdicts: ['healthy at 2'],
  },
  {
    name: 'a new service is checked every second until it has enough successes',
    outcomes: ['pass'],
    options: { successes: 3 },
    checks: [0, 1, 2, 12, 22, 32],
    verdicts: ['healthy at 2'],
  },
  {
    name: 'a new service is checked at its interval if that is shorter than a second',
    outcomes: ['fail'],
    options: { interval: 500 },
    until: 1.9,
    checks: [0, 0.5, 1, 1.5],
    verdicts: [],
  },
  {
    name: 'a new service that starts as healthy is unhealthy at its first failure',
    outcomes: ['fail', 'pass'],
    startsHealthy: true,
    checks: [0, 1, 11, 21, 31],
    verdicts: ['unhealthy at 0', 'healthy at 1'],
  },
  {
    name: 'an explicit number of failures also applies to a new service',
    outcomes: ['fail'],
    options: { failures: 3 },
    startsHealthy: true,
    checks: [0, 10, 20, 30],
    verdicts: ['unhealthy at 20'],
  },
  {
    name: 'a service that has passed a check is unhealthy after three failures, and keeps its interval',
    outcomes: ['pass', 'fail', 'fail', 'fail', 'pass'],
    until: 45,
    checks: [0, 10, 20, 30, 40],
    verdicts: ['healthy at 0', 'unhealthy at 30', 'healthy at 40'],
  },
  {
    name: 'a first check that hangs is repeated 5 s after its timeout',
    outcomes: ['hang', 'pass'],
    checks: [0, 7, 17, 27],
    verdicts: ['healthy at 7'],
  },
  {
    name: 'a first check that fails after its timeout is repeated a second after it ends',
    outcomes: ['fail after 3 s', 'pass'],
    checks: [0, 4, 14, 24, 34],
    verdicts: ['healthy at 4'],
  },
  {
    name: 'once four checks hang, one interval is skipped, and then two at a time',
    outcomes: ['hang'],
    until: 110,
    checks: [0, 7, 17, 27, 47, 77, 107],
    verdicts: [],
  },
]

it.each(CASES.map((each) => [each.name, each] as const))('%s', async (_name, each) => {
  const { outcomes, options, startsHealthy = false, until = 35, checks, verdicts } = each
  const time = new VirtualTime()
  const startedAt = time.now()
  const seconds = (): number => (time.now() - startedAt) / 1_000
  const seen = { checks: [] as number[], verdicts: [] as string[] }
  const check = (): unknown => {
    const outcome = outcomes[seen.checks.length] ?? outcomes.at(-1)
    seen.checks.push(seconds())
    if (outcome === 'pass' || outcome === 'fail') return outcome === 'pass'
    return new Promise((resolve) => {
      if (outcome === 'fail after 3 s') time.clock.setTimeout(() => resolve(false), 3_000)
    })
  }
  const probe = new HealthProbe({
    service: 'stock',
    clock: time.clock,
    options: { ...OPTIONS, ...options, check },
    hasExplicitFailures: options?.failures !== undefined,
    onChange: (health) => seen.verdicts.push(`${health} at ${seconds()}`),
  })

  probe.start(startsHealthy)
  await time.advance(1_000 * until)
  probe.stop()
  time.close()

  expect(seen).toEqual({ checks, verdicts })
})
