/** The load test measures a simulated cluster whose true latencies, failures and stalls are known. Virtual time. */
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { LoadGenerator } from '../../../src/cli/load/load-generator.ts'
import { IN_FLIGHT_MAX, type LoadOptions, parseLoadOptions } from '../../../src/cli/load/load-options.ts'
import { createReport, exceededLimits, printReport } from '../../../src/cli/load/load-report.ts'
import { type Failure, LoadResults } from '../../../src/cli/load/load-results.ts'
import { defineService, method } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

interface Outcome {
  readonly node: string | undefined
  readonly failure?: Failure
}

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))
const near = (ms: number): unknown => expect.toSatisfy((value) => Math.abs(value / ms - 1) < 0.06, `about ${ms}`)
const optionsOf = (values: Record<string, unknown>): LoadOptions =>
  parseLoadOptions(
    'users.get',
    [],
    Object.fromEntries(Object.entries(values).map(([key, value]) => [key, [`${value}`]])),
  )

/** `call` can block the process by calling `block`, which moves the clock without running timers. */
async function run(
  options: LoadOptions,
  call: (at: number, block: (ms: number) => void) => Promise<Outcome>,
  platform = 'linux',
) {
  let blockedMs = 0
  const startedAt = Date.now()
  const monotonicMs = (): number => Date.now() - startedAt + blockedMs
  const tickMs = platform === 'win32' ? 16 : 1
  const untilTick = (ms: number): number =>
    Math.ceil((monotonicMs() + Math.max(1, ms)) / tickMs) * tickMs - monotonicMs()
  const clock = { monotonicMs, setTimeout: (callback: () => void, ms: number) => setTimeout(callback, untilTick(ms)) }
  const results = new LoadResults()
  const generator = new LoadGenerator({
    clock,
    platform,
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
  return createReport(generator, results)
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

const REFUSED: Failure = { code: 'OVERLOADED', executed: 'no', message: '' }
const answerAfter = (ms: number): Promise<Outcome> => sleep(ms).then(() => ({ node: 'api' }))

/** A queue in front of `size` workers, which can answer `1000 * size / ms` calls per second. */
function pool(size: number, ms: number): (at: number) => Promise<Outcome> {
  const freeAt = Array<number>(size).fill(0)
  return (at) => {
    const endsAt = Math.max(at, freeAt.shift()!) + ms
    freeAt.push(endsAt)
    return answerAfter(endsAt - at)
  }
}

it.each([
  ['one slow call', (at: number) => answerAfter(at === 0 ? 20_000 : 5), 100],
  ['a constant latency of 2 s', () => answerAfter(2_000), 100],
  ['a growing backlog', pool(1, 20), 50],
])('reports the true offered and successful rates despite %s', async (_, call, rate) => {
  const report = await run(optionsOf({ rate: 100, duration: 3 }), call)
  expect(report).toMatchObject({ offeredPerSecond: near(100), succeeded: { calls: 300, callsPerSecond: near(rate) } })
})

it('fast refusals hide neither the rate nor the latency of the successful calls', () => {
  const results = new LoadResults()
  for (let at = 0; at < 1_000; at++) results.addCall(at, at % 200 ? 1 : 100, 'api', at % 200 ? REFUSED : undefined)
  expect(results.succeeded(1_000)).toMatchObject({ calls: 5, callsPerSecond: 5, p50Ms: near(100) })
  expect([results.total.p99Ms, results.worstP99Ms([])]).toEqual([near(1), near(100)])
})

it('counts handler errors by code in a bounded table, which keeps a row for errors without a code', () => {
  const results = new LoadResults()
  const failure = { code: 'REMOTE', executed: 'yes', message: 'typed' } as const
  for (let code = 0; code < 50; code++)
    results.addCall(0, 1, 'api', { ...failure, remote: { name: 'Error', message: '', code } })
  results.addCall(0, 1, 'api', { ...failure, message: 'no database' })
  const { failures, handlerErrors } = results.summary()
  expect(failures).toEqual([{ ...failure, calls: 51 }])
  expect(handlerErrors).toHaveLength(22)
  expect(handlerErrors).toContainEqual({ code: '(other)', message: 'typed', calls: 30 })
  expect(handlerErrors).toContainEqual({ code: null, message: 'no database', calls: 1 })
})

it.each([{ rate: 50 }, { concurrency: 1 }])('the warm-up of %j is not counted', async (load) => {
  const report = await run(optionsOf({ ...load, warmup: 1, duration: 1 }), (at) => answerAfter(at < 900 ? 500 : 20))
  expect(report).toMatchObject({ calls: 50, maxMs: 20, seconds: near(1) })
})

it('the coarse timers of Windows add no latency', async () => {
  expect(await run(optionsOf({ rate: 50, duration: 2 }), () => answerAfter(1), 'win32')).toMatchObject({ maxMs: 1 })
})

it.each([
  ['a pool', {}, pool(9, 200), 40, 'rising-latency'],
  ['a handler that runs one call at a time', {}, pool(1, 28), 30, 'rising-latency'],
  ['a method that always takes 2 s', {}, () => answerAfter(2_000), 100, 'range'],
  ['a method that takes longer than a step', { duration: 10 }, () => answerAfter(2_000), 100, 'range'],
  ['a slow method without a queue', { rate: '1..5.5', duration: 20 }, () => answerAfter(400), 5.5, 'range'],
  ['a single stall', {}, (at: number) => answerAfter(at > 8_000 && at < 9_500 ? 9_500 - at : 5), 100, 'range'],
  ['calls that hang', { maxP99: 100 }, (at: number) => answerAfter(at > 12_000 ? 30_000 : 5), 20, 'max-p99'],
])('a search finds the capacity for %s, and sends no further step', async (_, parsed, call, capacity, limitedBy) => {
  const report = await run(optionsOf({ rate: '10..100', ...parsed }), call)
  expect(report).toMatchObject({ capacity, limitedBy })
  expect(report.calls).toEqual(near(report.steps!.reduce((sum, { calls }) => sum + calls, 0)))
})

it('a search finds the queue of a slow method in a step of six calls', async () => {
  const report = await run(optionsOf({ rate: '1..5.5', duration: 20 }), pool(1, 400))
  expect(report).toMatchObject({ capacity: 2.5, limitedBy: 'rising-latency' })
  expect(report.calls).toBe(22) // The next step sends two calls before the last latency is known.
})

it('a search that starts at twice the capacity ends early in the second step, once the latency is known', async () => {
  const report = await run(optionsOf({ rate: '10..100' }), pool(1, 200))
  expect(report).toMatchObject({ capacity: null, limitedBy: 'rising-latency', steps: [{ calls: 50 }] })
  expect(report.calls).toBeLessThan(100)
})

it('a search finds a queue that only a third of the calls enter', async () => {
  let n = 0
  const database = pool(1, 70)
  const report = await run(optionsOf({ rate: '10..100' }), (at) => (n++ % 3 ? answerAfter(1) : database(at)))
  expect(report.capacity).toBe(40)
})

it('a search ignores a rise that is small compared with the spread of the latencies', async () => {
  let n = 0
  const scatteredMs = (call: number): number => 100 * (call % 16) + 50 * Math.floor(call / 16)
  const report = await run(optionsOf({ rate: '10..100' }), () => answerAfter(n < 48 ? scatteredMs(n++) : 5))
  expect(report.limitedBy).toBe('range')
})

it('a late failure belongs to the step that sent the call', async () => {
  let n = 0
  const report = await run(optionsOf({ rate: '10..100' }), () =>
    n++ === 140 ? sleep(7_000).then(() => ({ node: 'api', failure: REFUSED })) : answerAfter(5),
  )
  expect(report).toMatchObject({ capacity: 10, limitedBy: 'max-failed', steps: [{ failed: 0 }, { failed: 1 }] })
})

it('a search says so if the tool cannot send the rate', async () => {
  const report = await run(optionsOf({ rate: '10..100' }), async (_, block) => {
    block(30)
    return { node: undefined }
  })
  expect(report).toMatchObject({ limitedBy: 'tool' })
})

it.each([
  [5, 'tool'],
  [900, 'max-p99'],
])('after a pause of the tool, a search of a method that takes %d ms is limited by %s', async (ms, limitedBy) => {
  let n = 0
  const report = await run(optionsOf({ rate: '10..100', maxP99: 100 }), (_, block) => {
    if (++n === 20) block(400)
    return answerAfter(ms)
  })
  expect(report).toMatchObject({ capacity: null, limitedBy })
})

it('a search finds the capacity of a method with maxInFlight through a real client', async () => {
  vi.useRealTimers()
  const net = createTestNetwork({ seed: 1, latencyMs: 1 })
  onTestFinished(() => net.close())
  const Users = defineService('users', { version: '1.0.0' }, { get: method<[], void>({ maxInFlight: 7 }) })
  const node = await net.node({ name: 'api' })
  await net.run(node.provide(Users, { get: () => net.sleep(200) }))
  const users = (await net.client()).stub(Users)
  const results = new LoadResults()
  const generator = new LoadGenerator({
    clock: { monotonicMs: () => net.now(), setTimeout: (wake, ms) => net.sleep(Math.max(1, ms)).then(wake) as never },
    platform: 'linux',
    options: optionsOf({ rate: '10..100' }),
    results,
    call: () => ({ answer: users.get(), nodes: [] }),
    onFailure: () => {},
    signal: new AbortController().signal,
  })
  await net.run(generator.run())
  expect(createReport(generator, results).capacity).toBe(30)
})

it.each(['100..10', '5..5', '..10', '10..', '1...5', '0..10', '1..2..3'])('the range %s is refused', (rate) => {
  expect(() => optionsOf({ rate })).toThrow('--rate must')
})

it('a long timeline shows only the eventful seconds, and names stay text', () => {
  const results = new LoadResults()
  for (let at = 0; at < 300_000; at += 1_000) results.addCall(at, at === 7_000 ? 900 : 5, 'api\x1b[2J', undefined)
  results.addChange(42_500, 'api\x1b[2J dead')
  const screen = recordingScreen()
  printReport(screen, optionsOf({}), {
    ...results.summary(),
    seconds: 300,
    callsPerSecond: 1,
    offeredPerSecond: 1,
    succeeded: results.succeeded(300_000),
    lateCalls: 0,
  })
  const timeline = screen.printed.slice(screen.printed.findIndex((line) => line.startsWith('SECOND')) + 1)
  expect(timeline.map((line) => Number.parseInt(line, 10))).toEqual([7, 42])
  expect(screen.printed.join()).not.toContain('\x1b')
})
