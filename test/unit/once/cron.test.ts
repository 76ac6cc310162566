/** `cronCoordinator` with the real node-cron. The network runs on virtual time, and node-cron on fake timers. */
import cron, { type TaskOptions } from 'node-cron'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { ShoalError, ShoalNode } from '../../../src/index.ts'
import { type CronOptions, cronCoordinator } from '../../../src/once/index.ts'
import type { JobStatus } from '../../../src/once/job-log.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const logger = { info() {}, warn() {}, error() {}, debug() {} }
const OBSERVED: CronOptions = { tasks: cron.getTasks }
let net: TestNetwork
let faults: string[]
let nodes: ShoalNode[]

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'], now: Date.UTC(2030, 0, 1) })
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
  nodes = await Promise.all(['a', 'b', 'c'].map((name) => net.node({ name })))
  for (const node of nodes) node.on('fault', (fault) => faults.push(`${(fault as ShoalError).code} ${fault.message}`))
})
afterEach(async () => {
  for (const task of [...cron.getTasks().values()]) await task.destroy()
  vi.useRealTimers()
  vi.restoreAllMocks()
  await net.close()
})

/** Schedules the task `import` on all nodes, for every second of node-cron's clock. */
async function schedule(work: (node: ShoalNode) => unknown, options: CronOptions, taskOptions: TaskOptions = {}) {
  const tasks = nodes.map((node) => {
    const runCoordinator = cronCoordinator(node, options)
    const all = { name: 'import', distributed: true, runCoordinator, logger, ...taskOptions }
    return cron.schedule('* * * * * *', () => work(node), all)
  })
  await net.advance(3_000)
  return tasks
}

/** Lets the next scheduled time arrive, and gives the nodes time to decide on it. */
async function tick(): Promise<void> {
  vi.advanceTimersByTime(1_000)
  await net.advance(500)
}

async function statusOn(node: ShoalNode): Promise<JobStatus> {
  const jobs = (await net.run(node.callCb('shoal.once', 'jobs', [], { nodes: [node.name] }))) as JobStatus[]
  expect(jobs.map(({ job }) => job)).toEqual(['import'])
  return jobs[0] as JobStatus
}

/** Work that records its node, and runs until `finish` is called. */
function slowWork() {
  const started: ShoalNode[] = []
  const pending: (() => void)[] = []
  const work = (node: ShoalNode): Promise<void> => {
    started.push(node)
    return new Promise((resolve) => pending.push(resolve))
  }
  const finish = async (): Promise<void> => {
    for (const resolve of pending.splice(0)) resolve()
    await net.advance(100)
  }
  return { started, work, finish }
}

const otherThan = (node: ShoalNode | undefined): ShoalNode => nodes.find((each) => each !== node) as ShoalNode

describe.each([
  ['with', OBSERVED],
  ['without', {}],
])('a task that outlasts its distributedLease, %s the option tasks,', (_, options) => {
  it('delays leave until it ends', async () => {
    const { started, work, finish } = slowWork()
    await schedule(work, options, { distributedLease: 1_000 })
    await tick()
    await net.advance(11_000)
    let hasLeft = false
    const left = started[0]?.leave().then(() => (hasLeft = true))
    await net.advance(4_000)
    expect(hasLeft).toBe(false)
    await finish()
    await net.run(left as Promise<boolean>)
    await net.advance(2_000)
    expect(faults).toEqual([])
  })

  it('is reported as lost when its process crashes', async () => {
    const { started, work } = slowWork()
    await schedule(work, options, { distributedLease: 1_000 })
    await tick()
    await net.advance(3_000)
    net.crash(started[0] as ShoalNode)
    await net.advance(3_000)
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'import:2030/)])
    expect((await statusOn(otherThan(started[0]))).last).toMatchObject({ isOver: true, outcome: 'lost' })
  })
})

describe('the outcome of a task', () => {
  it('is recorded on all arbiters, and a failure does not move the last success', async () => {
    let isBroken = false
    await schedule(() => (isBroken ? Promise.reject(new Error('no database')) : 1), OBSERVED)
    await tick()
    const { last, lastSuccessAt } = await statusOn(nodes[0] as ShoalNode)
    expect(last).toMatchObject({ outcome: 'succeeded', at: lastSuccessAt })
    isBroken = true
    await tick()
    for (const node of nodes) expect(await statusOn(node)).toMatchObject({ last: { outcome: 'failed' }, lastSuccessAt })
  })

  it('is unknown without the option tasks, and never counts as a success', async () => {
    await schedule(() => Promise.reject(new Error('no database')), {})
    await tick()
    const status = await statusOn(nodes[0] as ShoalNode)
    expect(status).toMatchObject({ last: { isOver: true, outcome: null }, lastSuccessAt: null })
  })

  it('is aborted if the task is stopped during its random delay, although node-cron never calls onComplete', async () => {
    vi.spyOn(Math, 'random').mockReturnValue(0.5)
    const { started, work } = slowWork()
    const tasks = await schedule(work, OBSERVED, { maxRandomDelay: 800 })
    await tick()
    for (const task of tasks) await task.stop()
    await net.advance(100)
    expect(started).toEqual([])
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'import:2030/)])
    expect((await statusOn(nodes[0] as ShoalNode)).last?.outcome).toBe('aborted')
  })

  it('is succeeded if the task is stopped while it runs, and then finishes', async () => {
    vi.spyOn(Math, 'random').mockReturnValue(0.5)
    const { work, finish } = slowWork()
    const tasks = await schedule(work, OBSERVED, { maxRandomDelay: 800 })
    await tick()
    vi.advanceTimersByTime(400)
    for (const task of tasks) await task.destroy()
    await finish()
    expect((await statusOn(nodes[0] as ShoalNode)).last?.outcome).toBe('succeeded')
  })

  it('is aborted if node-cron never starts a run that was granted', async () => {
    await schedule(() => {}, OBSERVED)
    const coordinator = cronCoordinator(nodes[0] as ShoalNode, OBSERVED)
    expect(await net.run(coordinator.shouldRun('import:2029-01-01T00:00:00.000Z', 30_000))).toBe(true)
    await net.advance(11_000)
    expect((await statusOn(nodes[0] as ShoalNode)).last?.outcome).toBe('aborted')
  })
})

describe('noOverlap', () => {
  it.each<[string, CronOptions, TaskOptions]>([
    ['the task', OBSERVED, { noOverlap: true }],
    ['the coordinator', { noOverlap: true }, {}],
  ])('of %s skips scheduled times on all nodes while a run is in progress', async (_, options, taskOptions) => {
    const { started, work, finish } = slowWork()
    await schedule(work, options, taskOptions)
    for (let time = 0; time < 3; time++) {
      await tick()
      // A skipped time must not appear as a finished run.
      expect((await statusOn(nodes[0] as ShoalNode)).last?.isOver).not.toBe(true)
    }
    expect(started).toHaveLength(1)
    await finish()
    const { last } = await statusOn(nodes[0] as ShoalNode)
    expect(last).toMatchObject({ id: 'import:2030-01-01T00:00:01.000Z', isOver: true })
    await tick()
    expect([started.length, faults]).toEqual([2, []])
  })

  it('is off by default', async () => {
    const { started, work } = slowWork()
    await schedule(work, OBSERVED)
    for (let time = 0; time < 3; time++) await tick()
    expect(started).toHaveLength(3)
  })

  it('does not block the task after the process that was running it has crashed', async () => {
    const { started, work } = slowWork()
    await schedule(work, OBSERVED, { noOverlap: true })
    await tick()
    net.crash(started[0] as ShoalNode)
    await net.advance(2_000)
    await tick()
    expect(started).toHaveLength(2)
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'import:2030/)])
  })

  it('holds during a drain that is longer than a lease', async () => {
    const { started, work } = slowWork()
    await schedule(work, OBSERVED, { noOverlap: true })
    await tick()
    void started[0]?.leave({ drain: 60_000 })
    await net.advance(50_000)
    await tick()
    expect(started).toHaveLength(1)
  })
})

describe('a run that makes noOverlap skip scheduled times', () => {
  const skips = (): string[] => faults.filter((fault) => /^NOT_RUN 'import' has skipped/.test(fault))

  it.each<[string, number, CronOptions, TaskOptions]>([
    ['the task on one node', 1, OBSERVED, { noOverlap: true }],
    ['the task on three nodes', 3, OBSERVED, { noOverlap: true }],
    ['the coordinator on one node', 1, { noOverlap: true }, {}],
  ])('is reported after three and after six times, with noOverlap of %s', async (_, count, options, taskOptions) => {
    nodes = nodes.slice(0, count)
    const { started, work } = slowWork()
    await schedule(work, options, taskOptions)
    for (let time = 0; time < 3; time++) await tick()
    expect(faults).toEqual([])
    await tick()
    expect(skips()[0]).toMatch(new RegExp(`3 scheduled times in a row.*node '${started[0]?.name}'`))
    const reported = skips().length
    expect(reported).toBeLessThanOrEqual(count)
    for (let time = 0; time < 3; time++) await tick()
    expect(skips().slice(reported)).toContainEqual(expect.stringContaining('6 scheduled times'))
    expect(skips().filter((fault) => !/ [36] scheduled/.test(fault))).toEqual([])
  })

  it('is reported by another node if its own event loop is blocked', async () => {
    const [blocked, other] = nodes as [ShoalNode, ShoalNode]
    const [first, second] = [cronCoordinator(blocked, { noOverlap: true }), cronCoordinator(other, { noOverlap: true })]
    const keyOf = (second: number): string => `import:2030-01-01T00:00:0${second}.000Z`
    await net.advance(3_000)
    expect(await net.run(first.shouldRun(keyOf(0), 30_000))).toBe(true)
    net.freeze(blocked)
    for (const time of [1, 2, 3]) expect(await net.run(second.shouldRun(keyOf(time), 30_000))).toBe(false)
    expect(skips()).toEqual([expect.stringMatching(/3 scheduled times in a row.*node 'a'/)])
    net.thaw(blocked)
  })

  it('is not reported if each run causes only two skips', async () => {
    const { started, work, finish } = slowWork()
    await schedule(work, OBSERVED, { noOverlap: true })
    for (let run = 0; run < 3; run++) {
      for (let time = 0; time < 3; time++) await tick()
      await finish()
    }
    expect([started.length, faults]).toEqual([3, []])
  })
})
