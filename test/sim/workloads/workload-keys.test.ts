/** A few workloads with affinity keys. `npm run sim -- hot-keys` compares any range of seeds with a release. */
import { expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { generateKeyWorkload, type KeyWorkload } from './workload-key-plan.ts'
import { HOT_KEY, type KeyResult, runKeyWorkload } from './workload-key-run.ts'

const OVERLOAD: KeyWorkload = {
  ...generateKeyWorkload(1),
  callers: 1,
  slots: 1,
  latencyMs: 50,
  distribution: 'narrow',
  timeoutMs: 3_000,
  utilization: 2,
  idleRatio: 0.2,
}

const countFailed = (results: KeyResult[]): number => results.filter(({ error }) => error).length
const countShed = (results: KeyResult[]): number => results.filter(({ error }) => error === 'OVERLOADED/no').length

it.each([1, 3, 'local', 'client'] as const)(
  'sheds only the key that waits for its lock (callers: %s)',
  async (callers) => {
    const results = await runKeyWorkload(createTestNetwork, { ...OVERLOAD, pattern: 'hot lock', callers })
    const idle = results.filter(({ key }) => key !== HOT_KEY)
    const hot = results.filter(({ key }) => key === HOT_KEY)
    expect(idle.length).toBeGreaterThan(200)
    expect(countFailed(idle)).toBe(0)
    // The idle keys do not wait in the caller's queue either.
    expect(Math.max(...idle.map(({ tookMs }) => tookMs))).toBeLessThan(200)
    expect(countShed(hot)).toBeGreaterThan(400)
    expect(hot.length - countFailed(hot)).toBeGreaterThan(580)
  },
)

it.each(['Zipf', 'bursts'] as const)('treats keys that share a pool like calls without keys (%s)', async (pattern) => {
  const workload = { ...OVERLOAD, pattern, zipfExponent: 2, burstCalls: 10 }
  const results = await runKeyWorkload(createTestNetwork, workload)
  expect(countShed(results)).toBeGreaterThan(300)
  expect(results).toEqual(await runKeyWorkload(createTestNetwork, workload, false))
})
