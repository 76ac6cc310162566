/** Tests what `doctor` says about methods and subscribers whose concurrency slots are all taken. */
import { describe, expect, it } from 'vitest'
import { nameSubscriber } from '../../../../src/cli/doctor/subscriber-names.ts'
import { tryParseUnfinished } from '../../../../src/cli/unfinished-calls.ts'
import { currentCall, defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { lines, runChecks } from '../../../support/cli/doctor-simulation.ts'

const HOUR = 3_600_000
const ignore = () => {}

/** What a handler does: it works for this many ms, or it ends in the named way. */
type Work = number | 'throw' | 'until-cancelled' | 'long-poll'

function contractOf(maxInFlight?: number) {
  const options = { timeout: HOUR, ...(maxInFlight && { maxInFlight }) }
  return defineService(
    'builds',
    { version: '1.0.0' },
    {
      run: method<[Work, AsyncIterable<string>?], void>(options),
      lint: method<[Work], void>(options),
      logs: stream<[Work], string>(options),
    },
  )
}

async function work(node: ShoalNode, what: Work): Promise<void> {
  if (what === 'throw') throw Object.assign(new Error('no such branch'), { code: 'NO_BRANCH' })
  const call = currentCall()
  if (typeof what === 'number') return void (await node.clock.sleep(what))
  const signal = what === 'long-poll' ? call?.drainSignal : call?.signal
  await new Promise((resolve) => signal?.addEventListener('abort', resolve))
}

/** Starts workers with two slots, for each method or for the whole service. */
async function startPool(net: TestNetwork, { limit = 'method', names = ['worker'] } = {}) {
  const Builds = contractOf(limit === 'method' ? 2 : undefined)
  const web = await net.node({ name: 'web' })
  const workers: ShoalNode[] = []
  for (const name of names) {
    const node = await net.node({ name })
    node.on('fault', ignore)
    const run = (what: Work) => work(node, what)
    async function* logs(what: Work) {
      await run(what)
      yield 'a line'
      await run('until-cancelled')
    }
    await node.provide(Builds, { run, lint: run, logs }, limit === 'method' ? {} : { maxInFlight: 2 })
    workers.push(node)
  }
  await net.settled()
  const check = async (...nodes: ShoalNode[]) =>
    (await runChecks(net, ...(nodes.length > 0 ? nodes : [web, ...workers]))).filter((line) =>
      /no free slot/.test(line),
    )
  return { Builds, web, worker: workers[0] as ShoalNode, workers, builds: web.stub(Builds), check }
}

function start(count: number, call: () => PromiseLike<unknown>): void {
  for (let index = 0; index < count; index++) call().then(ignore, ignore)
}

/** Makes three calls, because a method cannot be stuck before its third success. */
async function warmUp(net: TestNetwork, call: () => Promise<unknown>): Promise<void> {
  for (let index = 0; index < 3; index++) await net.run(call())
}

describe('a method whose slots are all taken', () => {
  it.each(['web', 'worker'] as const)('is stuck after 10 s without a finished call from %s', async (caller) => {
    await using net = createTestNetwork()
    const pool = await startPool(net)
    const builds = pool[caller].stub(pool.Builds)
    await warmUp(net, () => builds.run(20))
    await net.advance(20_000)
    start(2, () => builds.run(HOUR))
    await net.advance(1_000)
    expect(await pool.check()).toEqual([])
    start(5, () => builds.run(HOUR))
    await net.advance(8_000)
    expect(await pool.check()).toEqual(
      lines("^note calls: 'builds.run' .* on 'worker' \\(2 running, the oldest for 9 s, and 5 waiting\\)"),
    )
    await net.advance(2_000)
    expect((await runChecks(net, pool.web, pool.worker))[0]).toMatch(
      /^FAIL calls: 'builds.run' .*2 running, the oldest for 11 s, and 5 waiting.* stuck: nothing has finished for 11 s/,
    )
  })

  it.each([1, 2])('is not stuck with long jobs if its number of successful calls is only %i', async (count) => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    for (let index = 0; index < count; index++) await net.run(builds.run(5))
    start(5, () => builds.run(120_000))
    await net.advance(16_000)
    expect(await check()).toEqual(lines('^note .*normal for long-running work'))
  })

  it('counts the slowest call of an instance that has only one success', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net, { names: ['quick', 'slow'] })
    await warmUp(net, () => builds.$with({ nodes: ['quick'] }).run(5))
    await net.run(builds.$with({ nodes: ['slow'] }).run(3_000))
    start(9, () => builds.run(HOUR))
    await net.advance(29_000)
    expect(await check()).toEqual(lines('^note .*normal for long-running work'))
    await net.advance(2_000)
    expect(await check()).toEqual(lines('^FAIL .*took 3 s'))
  })

  it('counts the first item and the end of a stream as one success', async () => {
    await using net = createTestNetwork()
    const { web, worker, check } = await startPool(net)
    async function* rows(ms: number) {
      await net.sleep(ms)
      yield 'a row'
    }
    await worker.provide('reports', { rows }, { maxInFlight: 2 })
    await net.settled()
    const read = async (ms: number) => {
      for await (const row of web.streamCb('reports', 'rows', [ms], { timeout: HOUR })) expect(row).toBe('a row')
    }
    for (const ms of [5, 5]) await net.run(read(ms))
    start(3, () => read(120_000))
    await net.advance(16_000)
    expect(await check()).toEqual(lines('^note'))
  })

  it('is stuck only after ten times its slowest call', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    for (const ms of [3_000, 20, 20]) await net.run(builds.run(ms))
    start(3, () => builds.run(HOUR))
    await net.advance(29_000)
    expect(await check()).toEqual(lines('^note'))
    await net.advance(2_000)
    expect(await check()).toEqual(lines('^FAIL .*took 3 s'))
  })

  it('is not stuck if its only finished calls failed or were cancelled', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    await warmUp(net, () => builds.run('throw').catch(ignore))
    await warmUp(net, () => builds.$with({ timeout: 50 }).run('until-cancelled').catch(ignore))
    await net.advance(100)
    start(3, () => builds.run(HOUR))
    await net.advance(15_000)
    expect(await check()).toEqual(lines('^note'))
  })

  it.each([
    ['counts a call that timed out and returned', 'until-cancelled', '^note'],
    ['counts an overdue handler once it returns', 13_000, '^note'],
    ['ignores a handler that timed out and still hangs', HOUR, '^FAIL'],
  ] as const)('%s', async (_, what, expected) => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    await warmUp(net, () => builds.run(20))
    start(1, () => builds.$with({ timeout: 2_000 }).run(what))
    await net.advance(14_000)
    start(3, () => builds.run(HOUR))
    await net.advance(15_000)
    expect(await check()).toEqual(lines(expected))
  })

  it.each(['long polls', 'uploads', 'streams that have sent an item'])('is never stuck with %s', async (kind) => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    async function* file() {
      yield 'a chunk'
    }
    // A stream ends once its handle has been garbage-collected, so the test keeps the handles to its end.
    const feeds = Array.from({ length: 3 }, () => builds.logs(0))
    await warmUp(net, () => builds.run(20))
    if (kind === 'long polls') start(3, () => builds.run('long-poll'))
    else if (kind === 'uploads') start(3, () => builds.run(HOUR, file()))
    else {
      await warmUp(net, async () => {
        for await (const _line of builds.logs(0)) break
      })
      for (const feed of feeds) feed.next().catch(ignore)
    }
    await net.advance(15_000)
    expect(await check()).toEqual(lines('^note'))
    for (const feed of feeds) await net.run(feed.return())
  })

  it('is stuck if its streams send no first item', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net)
    await warmUp(net, async () => {
      const logs = builds.logs(20)
      await logs.next()
      await net.sleep(5_000)
      await logs.return()
    })
    start(3, () => builds.logs(HOUR).next())
    await net.advance(15_000)
    expect(await check()).toEqual(lines("^FAIL calls: 'builds.logs'"))
  })

  it('causes a note that names a stuck instance while another full instance advances', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net, { names: ['hung', 'busy'] })
    await warmUp(net, () => builds.$with({ nodes: ['hung'] }).run(20))
    start(2, () => builds.$with({ nodes: ['hung'] }).run(HOUR))
    start(50, () => builds.run(1_000))
    await net.advance(15_500)
    expect(await check()).toEqual(lines("^note .*4 running.*seems to be stuck on 'hung'\\."))
  })

  it('is stuck if the callers send no report', async () => {
    await using net = createTestNetwork()
    const { builds, worker, check } = await startPool(net)
    await warmUp(net, () => builds.run(20))
    start(9, () => builds.run(HOUR))
    await net.advance(15_000)
    expect(await check(worker)).toEqual(lines('^FAIL .* 1 waiting'))
  })

  it('is named before a full service that waits for it', async () => {
    await using net = createTestNetwork()
    const { web, builds, check } = await startPool(net)
    await web.provide('api', { build: (ms: number) => builds.run(ms) }, { maxInFlight: 4 })
    await warmUp(net, () => web.callCb('api', 'build', [20]))
    start(6, () => web.callCb('api', 'build', [HOUR], { timeout: HOUR }))
    await net.advance(15_000)
    expect(await check()).toEqual(lines("^FAIL calls: 'builds.run'", "^FAIL calls: 'api.build'"))
  })
})

describe('a service whose slots are all taken', () => {
  it('names the method that holds the slots, and counts the waiting calls of other methods', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net, { limit: 'service' })
    await warmUp(net, () => builds.run(20))
    start(2, () => builds.run(HOUR))
    start(3, () => builds.lint(20))
    await net.advance(15_000)
    expect(await check()).toEqual(lines("^FAIL calls: 'builds.run' has no free slot of its service .* 3 waiting"))
  })

  it('is not stuck while a long job of another method may free a slot', async () => {
    await using net = createTestNetwork()
    const { builds, check } = await startPool(net, { limit: 'service' })
    await warmUp(net, () => builds.lint(20))
    start(1, () => builds.lint(HOUR))
    start(3, () => builds.run(HOUR))
    await net.advance(15_000)
    expect(await check()).toEqual(lines('^note', '^note'))
  })
})

describe('a hung subscriber', () => {
  async function hang(net: TestNetwork, options: object, firstMs = 20) {
    const [web, worker] = [await net.node({ name: 'web' }), await net.node({ name: 'worker' })]
    for (const node of [web, worker]) node.on('fault', ignore)
    await worker.subscribe('orders.*', (ms) => work(worker, ms as number), { maxInFlight: 2, ...options })
    await net.settled()
    await warmUp(net, () => web.publish('orders.placed', firstMs).then(() => net.sleep(100)))
    start(5, () => web.publish('orders.placed', HOUR))
    await net.advance(15_000)
    return runChecks(net, web, worker)
  }

  it.each([
    [{ group: 'mailer' }, /^FAIL calls: the group 'mailer' .*2 running, the oldest for 15 s, and 3 events refused/],
    [{ group: 'mailer', retries: 3 }, /^FAIL calls: the group 'mailer' .*2 running.* 3 waiting/],
    [{}, /^FAIL calls: a subscriber of 'orders.\*' .*2 running.* 3 events refused/],
  ])('with the options %j is stuck', async (options, expected) => {
    await using net = createTestNetwork()
    expect((await hang(net, { timeout: HOUR, ...options }))[0]).toMatch(expected)
  })

  it('causes no failure if no event has been handled yet', async () => {
    await using net = createTestNetwork()
    const found = await hang(net, { timeout: HOUR, group: 'mailer', retries: 3 }, HOUR)
    expect(found).toEqual(lines("^note calls: the group 'mailer' has no free slot"))
  })

  it('causes no failure while another member takes the events', async () => {
    await using net = createTestNetwork()
    const [busy, idle] = [await net.node({ name: 'busy' }), await net.node({ name: 'idle' })]
    const options = { group: 'mailer', maxInFlight: 1, timeout: HOUR }
    for (const node of [busy, idle]) await node.subscribe('orders.*', (ms) => work(node, ms as number), options)
    await net.settled()
    for (const ms of [20, 20, 20, HOUR, 20]) {
      await net.run(busy.publish('orders.placed', ms, { localFirst: true }))
      await net.advance(100)
    }
    await net.advance(15_000)
    expect(busy.inspect().events.refused).toBe(1)
    expect(await runChecks(net, busy, idle)).toEqual([])
  })

  it('is named by its pattern and group when it times out', async () => {
    await using net = createTestNetwork()
    const found = (await hang(net, { timeout: 1_000, group: 'mailer' })).join('\n')
    expect(found).toMatch(/FAIL calls: .*a subscriber of 'orders.\*' \(subscribed groups: 'mailer'\).*of subscribe/)
    expect(found).not.toContain('shoal.events')
  })

  it('is named in the message of a stall, unlike the methods that deliver events', () => {
    expect(nameSubscriber('it started shoal.events.adopted, which', undefined)).toBe(
      "it started a subscriber of 'adopted', which",
    )
    expect(nameSubscriber('shoal.events.deliver, which', undefined)).toBe('shoal.events.deliver, which')
  })
})

it('drops malformed rows of unfinished calls, and bounds the rest', () => {
  const row = { kind: 'service', name: 'x'.repeat(2_000), method: 'run', running: 1, waiting: 0, dropped: 0 }
  expect(tryParseUnfinished({})).toBeUndefined()
  expect(tryParseUnfinished([null, 1, { ...row, kind: 'other' }, { ...row, running: -1 }])).toEqual([])
  const rows = tryParseUnfinished(Array(500).fill({ ...row, fullLimit: 'all', quietMs: 'long', from: { kind: 1 } }))
  expect(rows).toHaveLength(200)
  expect(rows?.[0]).toMatchObject({ name: `${'x'.repeat(1_000)}…`, fullLimit: null, quietMs: null, from: undefined })
})
