/**
 * `runOnce`, `keepOne` and `cronCoordinator` as applications use them, with their metrics and the lease table. Virtual
 * time.
 */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { cronCoordinator, keepOne, runOnce, type WorkContext, type Worker } from '../../../src/once/index.ts'
import { JOBS_MAX, JobLog } from '../../../src/once/job-log.ts'
import { ID_LENGTH_MAX, type Lease } from '../../../src/once/lease.ts'
import { LEASES_MAX, LeaseTable } from '../../../src/once/lease-table.ts'
import { parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'
import { faults, net, start, startAll, startNetwork } from './once-scene.ts'
import { WorkerLog } from './worker-log.ts'

beforeEach(() => startNetwork())
afterEach(() => net.close())

describe('runOnce', () => {
  it('runs an ID on one node only, and runs it again only after remember has expired', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd')
    const everywhere = (): Promise<unknown[]> =>
      net.run(Promise.all(nodes.map((node) => runOnce(node, 'report', () => node.name, { remember: 3_000 }))))
    const first = await everywhere()
    expect(first.filter((result) => (result as { ran: boolean }).ran)).toEqual([
      { ran: true, value: expect.any(String) },
    ])
    expect(await everywhere()).toEqual(nodes.map(() => ({ ran: false })))
    await net.advance(5_000)
    expect((await everywhere()).filter((result) => (result as { ran: boolean }).ran)).toHaveLength(1)
    expect(faults).toEqual([])
  })

  it('remembers an ID when all old processes leave at the same time', async () => {
    const old = await startAll('a1', 'b1', 'c1', 'd1')
    await net.run(Promise.all(old.map((node) => runOnce(node, 'nightly', () => {}))))
    const next = await startAll('a2', 'b2', 'c2', 'd2')
    await net.run(Promise.all(next.map((node) => runOnce(node, 'other', () => {}))))
    await net.run(Promise.all(old.map((node) => node.leave().then(() => node.close()))))
    const again = await net.run(Promise.all(next.map((node) => runOnce(node, 'nightly', () => {}))))
    expect(again).toEqual(next.map(() => ({ ran: false })))
  })

  it('does not repeat an ID on a node that first meets the cluster long after it started', async () => {
    const a = await start('a')
    await net.run(runOnce(a, 'job', () => {}, { remember: 600_000 }))
    net.partition([a])
    const b = await start('b', { seeds: ['a'] })
    await net.run(runOnce(b, 'first', () => {}))
    net.heal()
    await net.until(() => b.members().length === 2)
    expect(await net.run(runOnce(b, 'job', () => {}))).toEqual({ ran: false })
  })

  it('runs on a node whose only seed is itself, and on the last surviving node', async () => {
    const alone = await start('alone', { seeds: ['alone'] })
    expect(await net.run(runOnce(alone, 'job', () => 1))).toEqual({ ran: true, value: 1 })

    const b = await net.node({ name: 'b', seeds: [] })
    const a = await start('a', { seeds: ['b'], tuning: { reapAfterMs: 10_000 } })
    await net.run(runOnce(a, 'first', () => 1))
    net.crash(b)
    await net.until(() => a.members().length === 1)
    await net.advance(15_000)
    expect(await net.run(runOnce(a, 'job', () => 2))).toEqual({ ran: true, value: 2 })
  })

  it('reports a run whose process crashed, and repeats it on another node with retry', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd')
    for (const retry of [false, true]) {
      const runs: ShoalNode[] = []
      const work = (node: ShoalNode) => async () => {
        runs.push(node)
        if (runs.length === 1) await net.sleep(4_000)
      }
      const living = nodes.filter((node) => net.nodes().includes(node))
      const due = Promise.allSettled(living.map((node) => runOnce(node, `job-${retry}`, work(node), { retry })))
      await net.until(() => runs.length === 1)
      net.crash(runs[0] as ShoalNode)
      await net.advance(3_000)
      expect(runs).toHaveLength(retry ? 2 : 1)
      expect(faults.filter((fault) => fault.includes(`job-${retry}`))).toHaveLength(1)
      await net.run(due)
    }
  })

  it('runs nothing and emits NOT_RUN on a node whose seeds do not respond', async () => {
    const node = await net.node({ name: 'a', seeds: ['b'] })
    node.on('fault', ({ message }) => faults.push(message))
    await net.advance(20_000)
    expect(await net.run(runOnce(node, 'job', () => 1))).toMatchObject({ ran: false, reason: 'not-allowed' })
    expect(faults).toContainEqual(expect.stringMatching(/'job' was not run here: this node is alone/))
    expect(await net.run(runOnce(node, 'job', () => 1, { quorum: 1 }))).toEqual({ ran: true, value: 1 })
  })

  it.each([0, 20_000])('runs work after %i ms on a node whose allow list excludes its seed', async (afterMs) => {
    const node = await start('a', { seeds: [await start('seed')], allow: ['192.168.0.0/16'] })
    await net.advance(afterMs)
    expect(await net.run(runOnce(node, 'job', () => 1))).toEqual({ ran: true, value: 1 })
    let hasStarted = false
    await keepOne(node, 'worker', () => {
      hasStarted = true
    })
    await net.until(() => hasStarted)
  })

  it.each([0, 20_000])('runs nothing after %i ms if one seed is excluded and another is down', async (afterMs) => {
    const node = await start('a', { seeds: [await start('seed'), 'down'], allow: ['192.168.0.0/16'] })
    await net.advance(afterMs)
    expect(await net.run(runOnce(node, 'job', () => 1))).toMatchObject({ ran: false, reason: 'not-allowed' })
  })

  it('aborts the signal when the node leaves, and makes leave wait for the work', async () => {
    const [a, b] = (await startAll('a', 'b')) as [ShoalNode, ShoalNode]
    await net.run(runOnce(b, 'first', () => {})) // from now on it takes part
    let reason: unknown
    const work = ({ signal }: WorkContext): Promise<string> =>
      new Promise((resolve) => {
        signal.addEventListener('abort', () => {
          reason = signal.reason
          void net.sleep(500).then(() => resolve('tidied up'))
        })
      })
    const running = runOnce(a, 'job', work)
    await net.advance(3_000)
    const left = a.leave().then(() => 'left')
    expect(await net.run(Promise.race([left, running]))).toMatchObject({ ran: false, reason: 'aborted' })
    await net.run(left)
    expect(reason).toMatchObject({ message: 'this node is leaving' })
    expect(await net.run(runOnce(b, 'job', () => 1))).toEqual({
      ran: false,
      reason: 'aborted',
      message: "'job' was aborted on node 'a'",
    })
    expect(await net.run(runOnce(a, 'other', () => 1))).toMatchObject({ ran: false, reason: 'not-allowed' })
  })

  it('rejects with the error of the work, and rejects invalid arguments', async () => {
    const node = await start('a')
    const broken = (): never => {
      throw new Error('no disk')
    }
    await expect(net.run(runOnce(node, 'job', broken))).rejects.toThrow('no disk')
    expect(await net.run(runOnce(node, 'job', broken))).toMatchObject({ ran: false, reason: 'failed' })
    await expect(runOnce(node, '', broken)).rejects.toThrow(/id must be a string of 1 to 256 characters/)
    await expect(runOnce(node, 'x'.repeat(ID_LENGTH_MAX + 1), broken)).rejects.toThrow(/id must be/)
    await expect(runOnce(node, 'x', broken, { remember: -1 })).rejects.toThrow(/remember must be/)
    await expect(runOnce(node, 'x', broken, { quorum: 0 })).rejects.toThrow(/quorum must be/)
    await expect(net.run(node.callCb('shoal.once', 'ask', [{ id: 5 }]))).rejects.toThrow(/not a valid lease/)
  })
})

describe('keepOne', () => {
  it('runs on one node, and fails over quickly when that node leaves, stops the worker or crashes', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd')
    const history = new WorkerLog(net)
    const workers = new Map(
      await Promise.all(
        nodes.map(async (node) => [node.name, await keepOne(node, 'outbox', history.on(node))] as const),
      ),
    )
    await net.until(() => history.active.size === 1)
    const current = (): ShoalNode => nodes.find(({ name }) => history.active.has(name)) as ShoalNode

    const first = current()
    await net.run(first.leave())
    await net.until(() => history.active.size === 1, { timeout: 500 })
    await net.run(workers.get(current().name)?.stop() as Promise<void>)
    await net.until(() => history.active.size === 1, { timeout: 2_000 })
    const third = current()
    history.active.delete(third.name)
    net.crash(third)
    await net.until(() => history.active.size === 1, { timeout: 500 })
    expect(history.maxActive).toBe(1)
    expect(new Set(history.log.filter((line) => line.endsWith('begins'))).size).toBe(4)
  })

  it.each([['lan', 1] as const, ...Array.from({ length: 30 }, (_, index) => ['local', index + 1] as const)])(
    'stops on a partitioned node before it starts on another node, with profile %s and seed %d',
    async (profile, seed) => {
      await net.close()
      startNetwork({ seed })
      const nodes = await Promise.all(['a', 'b', 'c', 'd', 'e'].map((name) => net.node({ name, profile })))
      const history = new WorkerLog(net)
      for (const node of nodes) await net.run(keepOne(node, 'outbox', history.on(node)))
      await net.until(() => history.active.size === 1)
      await net.advance(2_000)
      const [old = ''] = history.active
      net.partition([old])
      await net.until(() => history.log.length === 3, { timeout: 20_000 })
      expect(history.log).toEqual([`${old} begins`, `${old} ends`, expect.stringMatching(/ begins$/)])
    },
  )

  it('keeps running while the only other node is briefly unresponsive', async () => {
    let awake = Promise.resolve()
    const nodes = [await start('a'), await start('b', { use: [(_call, next) => awake.then(next)] })]
    const history = new WorkerLog(net)
    for (const node of nodes) {
      await keepOne(node, 'outbox', history.on(node))
      await net.until(() => history.active.size === 1)
    }
    await net.advance(5_000)
    for (let time = 0; time < 10; time++) {
      awake = net.sleep(900)
      await net.advance(1_830)
    }
    expect(history.log).toEqual(['a begins'])
  })

  it('keeps running while the only other node is stalled and marked busy', async () => {
    const [a, b] = (await startAll('a', 'b')) as [ShoalNode, ShoalNode]
    const history = new WorkerLog(net)
    await keepOne(a, 'outbox', history.on(a))
    await net.run(runOnce(b, 'first', () => {}))
    const members = a.members.bind(a)
    a.members = () => members().map((member) => (member.name === 'b' ? { ...member, busy: true } : member))
    net.partition(['b'])
    await net.advance(3_000)
    expect(await net.run(runOnce(a, 'job', () => 1))).toEqual({ ran: true, value: 1 })
    expect(history.log).toEqual(['a begins'])
  })

  it('emits no listener warning for many standby workers, and stopping them does not cut short the backoff of a failing worker', async () => {
    const warnings: Error[] = []
    const listen = (warning: Error): void => void warnings.push(warning)
    process.on('warning', listen)
    const nodes = await startAll('a', 'b')
    const begun: number[] = []
    const broken = await keepOne(nodes[0] as ShoalNode, 'broken', () => void begun.push(net.now()))
    const workers: Worker[] = []
    for (const node of nodes)
      for (let each = 0; each < 15; each++)
        workers.push(
          await keepOne(node, `w${each}`, ({ signal }) => new Promise((end) => signal.addEventListener('abort', end))),
        )
    await net.until(() => begun.length === 4)
    for (const worker of workers) await net.run(worker.stop())
    expect(begun.length).toBeLessThan(6)
    await net.run(broken.stop())
    process.off('warning', listen)
    expect(warnings).toEqual([])
  })

  it('restarts work that returns or throws with exponential backoff, and emits a fault each time', async () => {
    const node = await start('a')
    const at: number[] = []
    const work = (): void => {
      at.push(Math.round(net.now() / 1_000))
      if (at.length > 1) throw new Error('no mail server')
    }
    const worker = await keepOne(node, 'outbox', work)
    await net.until(() => at.length === 5)
    expect(at.slice(1).map((time, index) => time - (at[index] ?? 0))).toEqual([1, 2, 4, 8])
    expect(faults.slice(0, 2)).toEqual([
      "the work of keepOne 'outbox' returned; restarting it in 1000 ms",
      "the work of keepOne 'outbox' failed: no mail server; restarting it in 2000 ms",
    ])
    await net.run(worker.stop())
    await net.advance(60_000)
    expect(at).toHaveLength(5)
  })
})

it('cronCoordinator lets one node run a task, and remembers its key after the task has completed', async () => {
  const [a, b, c] = (await startAll('a', 'b', 'c')).map((node) => cronCoordinator(node)) as ReturnType<
    typeof cronCoordinator
  >[]
  const key = 'backup:2026-12-21T03:00:00.000Z'
  const answers = await net.run(Promise.all([a, b].map((each) => each?.shouldRun(key, 30_000))))
  expect([...answers].sort()).toEqual([false, true])
  await net.run((answers[0] ? a : b)?.onComplete(key) as Promise<void>)
  expect(await net.run(c?.shouldRun(key, 30_000) as Promise<boolean>)).toBe(false)
})

it('cronCoordinator skips a run whose decision takes too long', async () => {
  const [a, b] = (await startAll('a', 'b')) as [ShoalNode, ShoalNode]
  const [cron, other] = [cronCoordinator(a), cronCoordinator(b)]
  expect(await net.run(cron.shouldRun('first', 30_000))).toBe(true)
  await net.advance(1_000)
  expect(await net.run(other.shouldRun('first', 30_000))).toBe(false)

  net.partition([b])
  const askedAt = net.now()
  expect(await net.run(cron.shouldRun('late', 30_000))).toBe(false)
  expect(net.now() - askedAt).toBeLessThan(5_500)
  expect(faults).toContainEqual(expect.stringMatching(/'late' was not run here: the other nodes took too long/))
})

it('keepOne and cronCoordinator accept IDs of the maximum length, and cronCoordinator rejects longer IDs', async () => {
  const nodes = await startAll('a', 'b')
  const longest = 'x'.repeat(ID_LENGTH_MAX)
  const ran: string[] = []
  for (const node of nodes) await keepOne(node, longest, () => ran.push(node.name))
  await net.until(() => ran.length === 1)
  const [cron] = nodes.map((node) => cronCoordinator(node))
  expect(await net.run(cron?.shouldRun(longest, 1) as Promise<boolean>)).toBe(true)
  await expect(cron?.shouldRun(`${longest}x`, 1)).rejects.toThrow(/key must be a string of 1 to 256 characters/)
})

describe('the metrics', () => {
  const metricValue = (node: ShoalNode, name: string): number | undefined =>
    sampleValue(parseMetrics(node.metrics()), name, { shoal_job: 'report' })

  it('show the last run of a job on every node that competed for it, even after its process has crashed', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd', 'e')
    const before = (nodes[0] as ShoalNode).clock.wallTime() / 1_000
    const results = await net.run(Promise.all(nodes.map((node) => runOnce(node, 'report:monday', () => {}))))
    net.crash(nodes[results.findIndex(({ ran }) => ran)] as ShoalNode)
    for (const node of nodes.filter((_, at) => !results[at]?.ran)) {
      expect(metricValue(node, 'shoal_once_last_run_seconds')).toBeGreaterThanOrEqual(before)
      expect(metricValue(node, 'shoal_once_missed_total')).toBe(0)
    }
  })

  it('count missed runs, and show no last run for a job that never ran', async () => {
    const node = await start('a')
    for (const day of ['monday', 'tuesday']) await net.run(runOnce(node, `report:${day}`, () => {}, { quorum: 2 }))
    expect(metricValue(node, 'shoal_once_missed_total')).toBe(2)
    expect(metricValue(node, 'shoal_once_last_run_seconds')).toBeUndefined()
  })

  it('derive job names from IDs, and limit the number of names', () => {
    const log = new JobLog({ now: () => 0, wallTime: () => 0, sleep: async () => true })
    for (const id of ['db:backup:2026-12-21T23:41:52.000Z', 'keepOne mail:out', 'report:a:b', 'order-1', 'order-2'])
      log.countMissed(id)
    expect(log.all().map(({ job }) => job)).toEqual(['db:backup', 'mail:out', 'report', '_OTHER'])
    for (let id = 0; id < 2 * JOBS_MAX; id++) log.countMissed(`${id}:1`)
    expect(log.all().filter(({ job }) => job !== '_OTHER')).toHaveLength(JOBS_MAX)
  })

  it('give the name of a job that is gone to a new job, and keep a daily job', () => {
    const HOUR = 3_600_000
    let now = 0
    const log = new JobLog({ now: () => now, wallTime: () => now, sleep: async () => true })
    log.countMissed('daily:1')
    now += 24 * HOUR
    log.countMissed('daily:2')
    for (let id = 0; id < JOBS_MAX; id++) log.countMissed(`old-${id}:1`)
    now += 2 * HOUR
    log.countMissed('new:1')
    expect(log.all().map(({ job }) => job)).toEqual(expect.arrayContaining(['daily', 'new']))
    expect(log.all()).toHaveLength(JOBS_MAX + 1)
  })
})

describe('LeaseTable', () => {
  const lease = (id: string, node: string, phase: Lease['phase'], keepMs = 1_000): Lease => ({
    id,
    node,
    phase,
    keepMs,
    step: ['asks', 'runs', 'ended', 'free'].indexOf(phase),
    boot: '1',
    run: 1,
    again: false,
  })

  it('evicts the oldest leases when it is full', () => {
    const table = new LeaseTable(() => false)
    for (let id = 0; id < LEASES_MAX + 250; id++) table.write(lease(`${id}`, 'a', 'ended'), 0)
    expect(table.all(0)).toHaveLength(LEASES_MAX)
    expect(table.find('5', 0)).toBeUndefined()
    expect(table.find('500', 0)).toMatchObject({ node: 'a', phase: 'ended' })
  })

  it('evicts the lease that expires first, and keeps running leases', () => {
    const table = new LeaseTable(() => false)
    table.write(lease('rare', 'a', 'ended', 90_000), 0)
    table.write(lease('works', 'a', 'runs', 10), 0)
    for (let id = 0; id < LEASES_MAX + 250; id++) table.write(lease(`${id}`, 'a', 'ended'), 0)
    expect(table.write(lease('rare', 'b', 'asks'), 1)).toMatchObject({ node: 'a', phase: 'ended' })
    expect(table.write(lease('works', 'b', 'asks'), 1)).toMatchObject({ phase: 'runs' })
  })

  it.each([
    { history: 'one job', idOf: (id: number) => `welcome:${id}`, report: 'report:1' },
    { history: 'many jobs', idOf: (id: number) => `${id}:welcome`, report: 'report:1' },
    { history: 'IDs without a job name', idOf: (id: number) => `welcome-${id}`, report: 'report-1' },
  ])('keeps a new short lease when long leases of $history fill it', ({ idOf, report }) => {
    const table = new LeaseTable(() => false)
    for (let id = 0; id < LEASES_MAX; id++) table.write(lease(idOf(id), 'a', 'ended', 9_000_000), 0)
    table.write(lease(report, 'a', 'ended'), 100_000)
    for (let id = 1; id <= 500; id++) table.write(lease(idOf(-id), 'a', 'ended', 9_000_000), 100_001)
    expect(table.find(idOf(0), 100_002)).toBeUndefined()
    expect(table.find(report, 100_002)).toBeDefined()
  })

  it.each([
    { history: 'one job', idOf: (id: number) => `welcome:${id}` },
    { history: 'many jobs', idOf: (id: number) => `${id}:welcome` },
  ])('keeps the latest IDs of a busy job, and an old ID that expires last, when $history filled it', ({ idOf }) => {
    const table = new LeaseTable(() => false)
    table.write(lease('invoice:1', 'a', 'ended', 90_000_000), 0)
    for (let id = 0; id < LEASES_MAX; id++) table.write(lease(idOf(id), 'a', 'ended', 9_000_000), 1)
    const latest = Array.from({ length: 1_000 }, (_, id) => `mail:${id}`)
    for (const id of latest) table.write(lease(id, 'a', 'ended', 9_000_000), 100_000)
    expect(['invoice:1', ...latest].filter((id) => table.find(id, 100_001) === undefined)).toEqual([])
  })

  it.each([
    { flood: 'one job', idOf: (id: number) => `mail:${id}` },
    { flood: 'jobs with one ID each', idOf: (id: number) => `order-${id}:mail` },
    { flood: 'jobs with three IDs each', idOf: (id: number) => `order-${Math.floor(id / 3)}:${id % 3}` },
  ])('keeps the old IDs of a job that uses a tenth of the table when $flood overflow it', ({ idOf }) => {
    const table = new LeaseTable(() => false)
    const payouts = Array.from({ length: LEASES_MAX / 10 }, (_, id) => `payout:${id}`)
    for (const id of payouts) table.write(lease(id, 'a', 'ended', 90_000_000), 0)
    for (let id = 0; id < LEASES_MAX + 500; id++) table.write(lease(idOf(id), 'a', 'ended', 3_600_000), 1)
    expect(table.find(idOf(0), 2)).toBeUndefined()
    expect(payouts.filter((id) => table.find(id, 2) === undefined)).toEqual([])
  })

  it('keeps the lease with the highest step, in whichever order the leases of a run arrive', () => {
    const table = new LeaseTable(() => false)
    const tryAgain = { ...lease('x', 'a', 'ended'), step: 9 }
    table.write(tryAgain, 0)
    table.write(lease('x', 'a', 'free'), 0)
    expect(table.write(lease('x', 'b', 'asks'), 0)).toMatchObject({ phase: 'ended' })

    table.write(lease('y', 'a', 'free'), 0)
    table.merge([lease('y', 'a', 'runs')], 0)
    expect(table.write(lease('y', 'b', 'asks'), 0)).toBeUndefined()
    table.merge([lease('y', 'a', 'free')], 0)
    expect(table.write(lease('y', 'c', 'asks'), 0)).toMatchObject({ node: 'b' })
  })

  it('ignores delayed messages, and rejects the leases of other owners until expiry', () => {
    const table = new LeaseTable(() => false)
    table.write(lease('x', 'a', 'runs'), 0)
    expect(table.write(lease('x', 'b', 'ended', 0), 0)).toMatchObject({ node: 'a' })
    table.write(lease('x', 'a', 'ended'), 0)
    table.write(lease('x', 'a', 'asks'), 0)
    expect(table.all(0)).toMatchObject([{ phase: 'ended' }])
    expect(table.write(lease('x', 'b', 'asks'), 1_000)).toBeUndefined()
  })
})
