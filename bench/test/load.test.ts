/** Tests how the load generators count and time calls, on a fake clock. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../src/index.ts'
import { runClosed, runOpen } from '../lib/load.ts'
import type { Latencies } from '../lib/protocol.ts'

const STALL_MS = 200

/** The only clock that the loads see. It advances when a load waits, and when a test lets a call take time. */
let nowMs = 0

beforeEach(() => {
  nowMs = 0
  const wait = (callback: () => void, ms = 1): void => {
    queueMicrotask(() => {
      nowMs += ms
      callback()
    })
  }
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs)
  vi.spyOn(process.hrtime, 'bigint').mockImplementation(() => BigInt(Math.round(nowMs * 1e6)))
  vi.stubGlobal('setTimeout', wait)
  vi.stubGlobal('setImmediate', wait)
})

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
})

/** Returns a fake node that runs `before` and then answers each call at once. */
function answering(before: () => void): ShoalNode {
  const callCb = async (): Promise<number> => {
    before()
    return 1
  }
  return { callCb } as unknown as ShoalNode
}

function at(percentile: number, { percentiles }: Latencies): number {
  return percentiles.find(([p]) => p === percentile)?.[1] ?? Number.NaN
}

function stallOnce(): () => void {
  let stalled = false
  return () => {
    nowMs += stalled ? 0.5 : STALL_MS
    stalled = true
  }
}

it('an open loop counts a stall for every call that was scheduled during the stall', async () => {
  const load = { service: 's', perSecond: 200, durationMs: 2 * STALL_MS, windowMs: 2 * STALL_MS, idempotent: true }
  const [window] = (await runOpen(answering(stallOnce()), { ...load, timeoutMs: 1_000 })) as [Latencies]
  expect(window).toMatchObject({ count: 80, errors: 0 })
  expect(at(75, window)).toBeGreaterThan(50_000)
  expect(at(100, window)).toBeGreaterThanOrEqual(STALL_MS * 1_000 * 0.99)
})

it('a closed loop counts a stall for only one call', async () => {
  const load = { service: 's', what: { kind: 'small' }, inFlight: 1, durationMs: 2 * STALL_MS, warmupMs: 0 } as const
  const figures = await runClosed(answering(stallOnce()), load)
  expect(at(100, figures)).toBeGreaterThanOrEqual(STALL_MS * 1_000 * 0.99)
  expect(at(99, figures)).toBeLessThan(50_000)
})

it('a closed loop measures one call even if the warm-up outlasts the measurement window', async () => {
  const load = { service: 's', what: { kind: 'small' }, inFlight: 1, durationMs: 20, warmupMs: 20 } as const
  const figures = await runClosed(answering(stallOnce()), load)
  expect(figures.count).toBe(1)
  expect(figures.seconds).toBeGreaterThan(STALL_MS / 1_000 - 0.021)
})

it('an open loop counts failed calls in the window in which they were scheduled', async () => {
  let calls = 0
  const failing = answering(() => {
    if (++calls <= 10) throw new Error('down')
  })
  const load = { service: 's', perSecond: 200, durationMs: 100, windowMs: 50, idempotent: true, timeoutMs: 1_000 }
  const windows = await runOpen(failing, load)
  expect(windows.map(({ count, errors }) => [count, errors])).toEqual([
    [0, 10],
    [10, 0],
  ])
})
