/** The load test measures a simulated cluster whose true latencies, failures and stalls are known. Virtual time. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { LoadGenerator } from '../../../src/cli/load/load-generator.js'
import { IN_FLIGHT_MAX, type LoadOptions, parseLoadOptions } from '../../../src/cli/load/load-options.js'
import { exceededLimits, printReport } from '../../../src/cli/load/load-report.js'
import { type Failure, LoadResults } from '../../../src/cli/load/load-results.js'
import { recordingScreen } from '../../support/recording-screen.js'

interface Outcome {
  readonly node: string | undefined
  readonly failure?: Failure
}

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))
const near = (ms: number): unknown => expect.toSatisfy((value) => Math.abs(value / ms - 1) < 0.06, `about ${ms}`)
const optionsOf = (parsed: Record<string, unknown>): LoadOptions => parseLoadOptions('users.get', [], parsed, undefined)

/** `call` can block the process by calling `block`, which moves the clock without running timers. */
async function run(options: LoadOptions, call: (at: number, block: (ms: number) => void) => Promise<Outcome>) {
  let blockedMs = 0
  const startedAt = Date.now()
  const monotonicMs = (): number => Date.now() - startedAt + blockedMs
  const clock = { monotonicMs, setTimeout: (callback: () => void, ms: number) => setTimeout(callback, Math.max(1, ms)) }
  const results = new LoadResults()
  const generator = new LoadGenerator({
    clock,
    options,
    results,
    call: () => {
      const nodes: string[] = []
      const answer = call(monotonicMs(), (ms) => (blockedMs += ms)).then(({ node, failure }) => {
        if (node !== undefined) nodes.push(node)
        if (failure !== undefined) throw failure
      })
      return { answer, nodes }
    },
    onFailure: () => {},
    signal: new AbortController().signal,
  })
  await Promise.all([generator.run(), vi.runAllTimersAsync()])
  return { ...results.summary(), lateCalls: generator.lateCalls }
}

it('reports the latency and the failures of each instance', async () => {
  let n = 0
  const report = await run(optionsOf({ rate: 300, duration: 2 }), async () => {
    const [node, ms] = (
      [
        ['fast', 20],
        ['slow', 200],
        ['sick', 50],
      ] as const
    )[n++ % 3]!
    const fails = node === 'sick' && n % 2 === 0
    await sleep(ms)
    return fails ? { node, failure: { code: 'REMOTE', executed: 'yes', message: 'no database' } } : { node }
  })
  expect(report).toMatchObject({ calls: 600, failed: 100, p50Ms: near(50), p99Ms: near(200), lateCalls: 0 })
  expect(report.instances).toMatchObject([
    { node: 'fast', calls: 200, failed: 0, p50Ms: near(20) },
    { node: 'sick', calls: 200, failed: 100, p50Ms: near(50) },
    { node: 'slow', calls: 200, failed: 0, p99Ms: near(200) },
  ])
  expect(report.failures).toEqual([{ code: 'REMOTE', executed: 'yes', message: 'no database', calls: 100 }])
  expect(report.histogram).toEqual([30, 100, 300].map((belowMs) => ({ belowMs, calls: 200 })))
  expect(report.timeline).toMatchObject([0, 1].map((second) => ({ second, calls: 300, failed: 50, maxMs: near(200) })))
})

it('a stall of 1 s in a run of 5 s appears in the p99, and in its second of the timeline', async () => {
  const report = await run(optionsOf({ rate: 100, duration: 5 }), async (at) => {
    await sleep(at > 1_995 && at < 3_000 ? 3_000 - at : 10)
    return { node: 'api' }
  })
  expect(report).toMatchObject({ calls: 500, p50Ms: near(10), p99Ms: near(950), maxMs: near(1_000) })
  expect(report.timeline.map(({ maxMs }) => maxMs > 100)).toEqual([false, false, true, false, false])
})

it('calls that are due while the tool itself is blocked are sent late, measured from their schedule, and counted', async () => {
  let n = 0
  const report = await run(optionsOf({ rate: 100, duration: 5 }), async (_, block) => {
    if (++n === 200) block(1_000)
    await sleep(10)
    return { node: 'api' }
  })
  expect(report).toMatchObject({ calls: 500, p99Ms: near(960), lateCalls: near(98) })
})

it('a concurrency keeps that many calls in flight', async () => {
  const report = await run(optionsOf({ concurrency: 8, duration: 1 }), () => sleep(50).then(() => ({ node: 'api' })))
  expect(report).toMatchObject({ calls: 160, p50Ms: near(50) })
})

it('a concurrency ends on time although every call fails at once', async () => {
  const failure = { code: 'NO_INSTANCES', executed: 'no', message: '' } as const
  const report = await run(optionsOf({ concurrency: 1, duration: 1 }), async () => ({ node: undefined, failure }))
  expect(report).toMatchObject({ calls: 1_000, failed: 1_000, instances: [] })
})

it('stops sending while the cluster does not answer, and counts the calls that it has left out as failed', async () => {
  const answer = sleep(9_000).then(() => ({ node: 'api' }))
  const report = await run(optionsOf({ rate: 6_000, duration: 2 }), () => answer)
  expect(report.failures).toMatchObject([{ code: 'NOT_SENT', calls: 12_000 - IN_FLIGHT_MAX }])
  expect(report.instances).toMatchObject([{ calls: IN_FLIGHT_MAX }])
})

it.each([
  [{}, { failed: 0 }, 0],
  [{}, { failed: 1 }, 1],
  [{}, { calls: 0 }, 1],
  [{ maxFailed: '1%' }, { failed: 10 }, 0],
  [{ maxFailed: 1 }, { failed: 11 }, 1],
  [{ maxP99: '0.1s' }, { p99Ms: 100 }, 0],
  [{ maxP99: 100 }, { p99Ms: 101, failed: 1 }, 2],
])('the options %j and the result %j exceed %d limits', (parsed, result, count) => {
  const latencies = { calls: 1_000, failed: 0, p50Ms: 1, p90Ms: 1, p99Ms: 1, maxMs: 1, ...result }
  expect(exceededLimits(optionsOf(parsed), latencies)).toHaveLength(count)
})

it('a long timeline shows only the eventful seconds, and names stay text', () => {
  const results = new LoadResults()
  for (let at = 0; at < 300_000; at += 1_000) results.addCall(at, at === 7_000 ? 900 : 5, 'api\x1b[2J', undefined)
  results.addChange(42_500, 'api\x1b[2J dead')
  const screen = recordingScreen()
  printReport(screen, optionsOf({}), { ...results.summary(), seconds: 300, callsPerSecond: 1, lateCalls: 0 })
  const timeline = screen.printed.slice(screen.printed.findIndex((line) => line.startsWith('SECOND')) + 1)
  expect(timeline.map((line) => Number.parseInt(line, 10))).toEqual([7, 42])
  expect(screen.printed.join()).not.toContain('\x1b')
})
