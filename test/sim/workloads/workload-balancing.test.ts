/** A few generated fleets, and checks of the comparison itself. `npm run sim -- balancing` runs any range of seeds. */
import { describe, expect, it } from 'vitest'
import { type Failure, type Fleet, type FleetWorkload, generateFleetWorkload } from './workload-fleet-plan.ts'
import { describeWorkload } from './workload-report.ts'
import { type Policy, runWorkload } from './workload-run.ts'
import { exceedsByOnePoint, tallyBalancing } from './workload-verdict.ts'

const LEAST_PENDING: Policy = { call: { policy: 'least-pending' } }
const ROUND_ROBIN: Policy = { call: { policy: 'round-robin' } }
const count = async (workload: FleetWorkload, policy: Policy) => tallyBalancing(await runWorkload(workload, policy))

describe('the default policy', () => {
  it.each([
    ['an instance loses its link', 47],
    ['the local instance hangs', 59],
  ])('fails no more calls than least-pending when %s (seed %d)', async (_, seed) => {
    const workload = generateFleetWorkload(seed)
    const [own, baseline] = [await count(workload, {}), await count(workload, LEAST_PENDING)]
    expect(exceedsByOnePoint('failed', own, baseline), describeWorkload(workload)).toBe(false)
  })

  it('duplicates under 1 % of the calls on high-latency links without a failure (seed 45)', async () => {
    const workload = generateFleetWorkload(45)
    expect(workload).toMatchObject({ repeats: 'default', fleet: { isIdempotent: true, failures: [], linkMs: 84 } })
    const { duplicated, calls } = await count(workload, {})
    expect(duplicated / calls).toBeLessThan(0.01)
  })
})

/** About 60 calls of 20 ms in 3 s, from one caller to two instances. */
function small(fleet: Partial<Fleet>): FleetWorkload {
  const generated = generateFleetWorkload(1)
  const healthy = { zones: 0, linkMs: 0.5, hasLocalInstance: false, isIdempotent: false, failures: [] }
  return {
    ...generated,
    callers: 1,
    instances: 2,
    loop: { kind: 'open' },
    repeats: 'default',
    slowKey: undefined,
    disturbances: [],
    resource: 'plain wait',
    slots: 1,
    utilization: 0.2,
    latencyMs: 20,
    distribution: 'narrow',
    timeoutMs: 500,
    fleet: { ...generated.fleet, ...healthy, durationMs: 3_000, ...fleet },
  }
}

function failing(kind: Failure['kind'], forMs?: number): FleetWorkload {
  return small({ failures: [{ kind, instance: 1, atMs: 500, forMs, share: 1, factor: 10, warmUpCalls: 5 }] })
}

describe('the comparison of policies', () => {
  it('finds round-robin worse than least-pending when an instance throws errors', async () => {
    const workload = failing('fast errors')
    const [blind, baseline] = [await count(workload, ROUND_ROBIN), await count(workload, LEAST_PENDING)]
    expect(exceedsByOnePoint('failed', blind, baseline)).toBe(true)
    expect(exceedsByOnePoint('failed', baseline, blind)).toBe(false)
  })

  it('allows exactly one percentage point', () => {
    const of = (failed: number, calls: number) => ({ calls, failed, empty: 0, duplicated: 0, leftZone: 0 })
    expect([70, 71].map((failed) => exceedsByOnePoint('failed', of(failed, 1_000), of(30, 500)))).toEqual([false, true])
  })

  it('counts the duplicates of an early hedge', async () => {
    const { duplicated, calls } = await count(small({ isIdempotent: true }), { call: { hedge: 1 } })
    expect(duplicated / calls).toBeGreaterThan(0.5)
  })

  it('counts the calls that leave their zone, which are half of the calls under round robin', async () => {
    const workload = { ...small({ zones: 2 }), instances: 4 }
    const [blind, own] = [await count(workload, ROUND_ROBIN), await count(workload, {})]
    expect(blind.leftZone / blind.calls).toBeCloseTo(0.5, 1)
    expect(own.leftZone).toBeLessThan(blind.leftZone / 2)
  })

  it('counts empty answers apart from failed calls', async () => {
    const { empty, failed } = await count(failing('empty'), ROUND_ROBIN)
    expect([empty > 10, failed]).toEqual([true, 0])
  })
})

describe('a fleet', () => {
  it.each(['slow', 'slow errors', 'hang', 'freeze', 'lost host', 'lost link', 'lost replies'] as const)(
    'delays calls during the failure "%s", and not before or long after it',
    async (kind) => {
      const outcomes = await runWorkload(failing(kind, 500), ROUND_ROBIN)
      const delayed = outcomes.filter(({ tookMs }) => tookMs > 100).map(({ atMs }) => atMs)
      expect(delayed.length).toBeGreaterThan(0)
      expect(delayed.filter((atMs) => atMs < 450 || atMs > 2_000)).toEqual([])
    },
  )

  it.each(['kill', 'refusals'] as const)('runs no call on an instance during the failure "%s"', async (kind) => {
    const outcomes = await runWorkload(failing(kind), ROUND_ROBIN)
    expect(outcomes.filter(({ atMs, ranOn }) => atMs > 500 && ranOn?.includes(1))).toEqual([])
  })

  it('warms up an instance that starts late by calling it', async () => {
    const outcomes = (await runWorkload(failing('late start'), ROUND_ROBIN)).filter(({ ranOn }) => ranOn?.includes(1))
    expect(Math.min(...outcomes.map(({ atMs }) => atMs))).toBeGreaterThan(500)
    expect(Math.max(...outcomes.map(({ tookMs }) => tookMs))).toBeGreaterThan(150)
    expect(outcomes.at(-1)?.tookMs).toBeLessThan(30)
  })

  it('adds latency only between zones', async () => {
    const outcomes = await runWorkload(small({ zones: 2, crossZoneMs: 30 }), ROUND_ROBIN)
    const found = outcomes.filter(({ atMs }) => atMs > 500).map(({ ranOn, tookMs }) => `${ranOn} ${tookMs > 60}`)
    expect(new Set(found)).toEqual(new Set(['0 false', '1 true']))
  })
})
