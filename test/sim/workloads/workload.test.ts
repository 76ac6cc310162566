/** The comparison of two policies is only worth something if its runs are comparable and its verdict can fail. */
import { describe, expect, it } from 'vitest'
import { disturbedUntilMs, generateVariedWorkload, type Workload } from './workload-plan.ts'
import { dimensionsOf } from './workload-report.ts'
import { type Outcome, runWorkload } from './workload-run.ts'
import { judge, type Tally, tally } from './workload-verdict.ts'

const counts = (answered: number, failed: number, failedLate = 0, refusedLate = failedLate): Tally => ({
  answered,
  failed,
  failedLate,
  refusedLate,
  medianMs: 10,
  p99Ms: 10,
})

/** About 200 requests to a backend that has no queue. */
const SMALL: Workload = {
  seed: 1,
  timeoutMs: 1_000,
  hasDefaultTimeout: false,
  callers: 2,
  instances: 1,
  topology: 'direct',
  backendCalls: 1,
  resource: 'plain wait',
  slots: 2,
  skipsCancelled: false,
  latencyMs: 100,
  distribution: 'uniform',
  loop: { kind: 'open' },
  utilization: 0.5,
  repeats: 'default',
  slowKey: undefined,
  disturbances: [{ kind: 'ramp', of: 'latency', factor: 4, atMs: 2_000, riseMs: 2_000, forMs: undefined }],
}

describe('the verdict', () => {
  it.each([
    ['exactly one percentage point more fails', counts(930, 70), counts(940, 60), 'neutral'],
    ['over one percentage point more fails', counts(929, 71), counts(940, 60), 'harmed'],
    ['a larger share fails and 4.9 % more is answered', counts(1_049, 200), counts(1_000, 0), 'harmed'],
    ['a larger share fails and 5 % more is answered', counts(1_050, 200), counts(1_000, 0), 'neutral'],
    ['more requests fail but their share is the same', counts(1_040, 1_040), counts(1_000, 1_000), 'neutral'],
    ['one late request times out only under the policy', counts(999, 1, 1, 0), counts(500, 500), 'helped'],
    ['one late request is refused only under the policy', counts(999, 1, 1), counts(500, 500), 'harmed for good'],
    ['late requests fail in both runs', counts(700, 300, 50), counts(200, 800, 1), 'helped'],
  ])('when %s', (_, policy, baseline, verdict) => {
    expect(judge(policy, baseline)).toBe(verdict)
  })

  it('counts a failure as late from ten timeouts after the last disturbance', () => {
    const pause = { kind: 'pause', of: 'process', atMs: 5_000, forMs: 500 } as const
    const workload = { ...SMALL, disturbances: [pause, ...SMALL.disturbances] }
    expect([disturbedUntilMs(SMALL), disturbedUntilMs(workload)]).toEqual([4_000, 5_500])
    const outcome = (atMs: number, error?: string): Outcome => ({ id: 0, atMs, tookMs: 10, error })
    const outcomes = [outcome(15_499, 'DEADLINE_EXCEEDED/maybe'), outcome(15_500, 'OVERLOADED/no'), outcome(16_000)]
    expect(tally(workload, outcomes)).toEqual(counts(1, 2, 1))
  })
})

describe('a run', () => {
  const node = { loadShedding: false }

  it('keeps its arrivals and latency draws under a policy that fails requests, and is judged harmed', async () => {
    const baseline = await runWorkload(SMALL, { node })
    const impatient = await runWorkload(SMALL, { node, call: { timeout: 400 } })
    const arrivals = (outcomes: Outcome[]) => new Map(outcomes.map(({ id, atMs }) => [id, atMs]))
    expect(arrivals(impatient)).toEqual(arrivals(baseline))
    const tookMs = new Map(baseline.map((each) => [each.id, each.tookMs]))
    const answered = impatient.filter(({ error }) => error === undefined)
    expect(answered.length).toBeGreaterThan(50)
    // A request may also wait for a connection or a ping.
    for (const each of answered) expect(Math.abs(each.tookMs - (tookMs.get(each.id) ?? 0))).toBeLessThan(5)
    expect(judge(tally(SMALL, impatient), tally(SMALL, baseline))).toBe('harmed')
  })

  it.each([
    ['mixed timeouts', 'DEADLINE_EXCEEDED/maybe'],
    ['users leave', 'CANCELLED/maybe'],
  ] as const)('ends the impatient requests early: %s', async (kind, error) => {
    const outcomes = await runWorkload({ ...SMALL, impatience: { kind, share: 0.5, afterMs: 20 } }, { node })
    expect(outcomes.filter((each) => each.error === error).length / outcomes.length).toBeCloseTo(0.5, 0.7)
    expect(tally(SMALL, outcomes).medianMs).toBeGreaterThan(300)
  })

  it('collapses without load shedding when a pool is overloaded for good', async () => {
    const workload: Workload = { ...SMALL, resource: 'pool' }
    const late = (await runWorkload(workload, { node })).filter(({ atMs }) => atMs > 14_000)
    expect(new Set(late.map(({ error }) => error))).toEqual(new Set(['DEADLINE_EXCEEDED/maybe']))
  })
})

it('generates every value of every dimension within 100 seeds', () => {
  const found: Record<string, Set<string>> = {}
  for (let seed = 1; seed <= 100; seed++) {
    for (const [name, values] of Object.entries(dimensionsOf(generateVariedWorkload(seed))))
      found[name] = new Set([...(found[name] ?? []), ...values])
  }
  expect(Object.fromEntries(Object.entries(found).map(([name, values]) => [name, values.size]))).toEqual({
    loop: 3,
    resource: 3,
    latency: 5,
    timeout: 5,
    callers: 4,
    instances: 3,
    topology: 4,
    repeats: 4,
    'slow key': 3,
    disturbances: 2,
    disturbance: 8,
    impatience: 3,
  })
})
