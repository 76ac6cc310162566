/** The outcomes of `runOnce`, their reports, and what a deploy preserves. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Middleware, ShoalError, ShoalNode } from '../../../src/index.ts'
import { cronCoordinator, keepOne, type OnceOptions, runOnce, type WorkContext } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'

let net: TestNetwork
/** The faults of `shoal/once` on nodes that have not crashed, as `CODE message`. */
let faults: string[]
/** The names of the nodes on which the job has started. */
let started: string[]
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
  started = []
})
afterEach(() => net.close())

async function start(name: string, options: TestNodeOptions = {}): Promise<ShoalNode> {
  const node = await net.node({ name, ...options })
  node.on('fault', (error) => {
    if (error.message.includes("'job'") && net.nodes().includes(node))
      faults.push(`${(error as ShoalError).code} ${error.message}`)
  })
  return node
}

/** Calls `runOnce` with a job that takes 3 s and obeys its signal. Resolves with the result or the error. */
function runJob(node: ShoalNode, options: OnceOptions = {}): Promise<unknown> {
  const work = async ({ signal }: WorkContext): Promise<void> => {
    started.push(node.name)
    await node.clock.sleep(3_000, { signal })
    signal.throwIfAborted()
  }
  return runOnce(node, 'job', work, options).catch((error: unknown) => error)
}

/** Starts three participants, and the job on the youngest of them. */
async function startJob(options: OnceOptions) {
  const [a, b, c] = [await start('a'), await start('b'), await start('c')]
  for (const node of [a, b]) cronCoordinator(node)
  const running = runJob(c, options)
  await net.until(() => started.length === 1)
  return { a, b, c, running }
}

describe('a job that throws after its signal was aborted', () => {
  it('runs again on a waiting node with retry, and is reported as interrupted', async () => {
    const { a, b, c, running } = await startJob({ retry: true })
    const waiting = Promise.all([runJob(a, { retry: true }), runJob(b, { retry: true })])
    await net.run(c.shutdown())
    expect(await running).toMatchObject({ message: 'this node is leaving' })
    expect(await net.run(waiting)).toEqual(expect.arrayContaining([{ ran: true }, { ran: false }]))
    await net.advance(12_000)
    expect(started).toHaveLength(2)
    expect(faults).toEqual([expect.stringMatching(/^RUN_INTERRUPTED 'job' was aborted on node 'c'.*is leaving/)])
  })

  it('is reported once as NOT_RUN if no node takes it over, and can still run later', async () => {
    const { a, c } = await startJob({ retry: true })
    await net.run(c.shutdown())
    await net.advance(18_000)
    expect(faults.slice(1)).toEqual([expect.stringMatching(/^NOT_RUN 'job' was aborted on node 'c', and no node/)])
    expect(await net.run(runJob(a, { retry: true }))).toEqual({ ran: true })
  })

  it('is reported as NOT_RUN and not repeated without retry', async () => {
    const { a, c } = await startJob({})
    await net.run(c.shutdown())
    expect(await net.run(runJob(a))).toEqual({
      ran: false,
      reason: 'aborted',
      message: "'job' was aborted on node 'c'",
    })
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'job' was aborted on node 'c'/)])
  })
})

describe('a job whose process crashes', () => {
  it('is reported once, and later calls return the reason lost', async () => {
    const { b, c } = await startJob({})
    net.crash(c)
    await net.advance(6_000)
    expect(await net.run(runJob(b))).toMatchObject({ ran: false, reason: 'lost' })
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'job' may not have finished: node 'c'/)])
  })

  it('is reported by the second arbiter while the oldest arbiter is frozen', async () => {
    const { a, c } = await startJob({})
    net.freeze(a)
    net.crash(c)
    await net.until(() => faults.length > 0, { timeout: 15_000 })
    expect(faults).toEqual([expect.stringMatching(/^NOT_RUN 'job' may not have finished/)])
  })

  it('is reported once as interrupted when a waiting node takes it over', async () => {
    const { a, c } = await startJob({ retry: true })
    const waiting = runJob(a, { retry: true })
    await net.advance(100)
    net.crash(c)
    expect(await net.run(waiting)).toEqual({ ran: true })
    expect(faults).toEqual([expect.stringMatching(/^RUN_INTERRUPTED 'job' may not have finished: node 'c'/)])
  })
})

it('does not repeat a job that throws by itself, and returns the reason failed to a waiting node', async () => {
  const [a, b] = [await start('a'), await start('b')]
  const fail = async (): Promise<never> => {
    started.push('a')
    await net.sleep(3_000)
    throw new Error('no disk')
  }
  const failing = runOnce(a, 'job', fail, { retry: true }).catch((error: unknown) => error)
  await net.until(() => started.length === 1)
  const result = await net.run(runJob(b, { retry: true }))
  expect(result).toEqual({ ran: false, reason: 'failed', message: "'job' failed on node 'a'" })
  expect(await failing).toMatchObject({ message: 'no disk' })
  expect([started, faults]).toEqual([['a'], []])
})

it('keeps the lease of an aborted job that takes longer than the lease to stop, and counts its return as success', async () => {
  const [a, b] = [await start('a'), await start('b')]
  const slow = async (): Promise<void> => {
    started.push('a')
    await net.sleep(55_000)
  }
  const running = runOnce(a, 'job', slow, { retry: true })
  await net.until(() => started.length === 1)
  const waiting = runJob(b, { retry: true })
  await net.advance(3_000)
  await net.run(a.shutdown({ drain: 60_000 }), { timeout: 70_000 })
  expect([await running, await net.run(waiting)]).toEqual([{ ran: true }, { ran: false }])
  expect([started, faults]).toEqual([['a'], []])
})

describe('a rolling deploy to processes that have not used shoal/once', () => {
  it('preserves remembered IDs through two generations, even if authorize allows only shoal.once', async () => {
    const options: TestNodeOptions = { authorize: ({ service }) => service === 'shoal.once' }
    let node = await start('first', options)
    await net.run(runJob(node))
    for (const name of ['second', 'third']) {
      const next = await start(name, options)
      await net.settled()
      await net.run(node.shutdown())
      node = next
    }
    expect(await net.run(runJob(node))).toEqual({ ran: false })
  })

  it('preserves an ID that is handed over just after the new process has made its first call', async () => {
    const slowHandover: Middleware = (call, next) => (call.method === 'handOver' ? net.sleep(1_000).then(next) : next())
    const [old, next] = [await start('old'), await start('next', { use: [slowHandover] })]
    await net.run(runJob(old))
    const leaving = old.shutdown()
    await net.advance(100)
    expect(await net.run(runJob(next))).toEqual({ ran: false })
    await net.run(leaving)
  })

  it.each([
    { retry: false, codes: ['NOT_RUN'] },
    { retry: true, codes: ['RUN_INTERRUPTED', 'NOT_RUN'] },
  ])('reports a job with retry: $retry that outlasts the drain of the last participant', async ({ retry, codes }) => {
    const [old] = [await start('old'), await start('next')]
    void runOnce(old, 'job', () => new Promise(() => started.push('old')), { retry })
    await net.until(() => started.length === 1)
    await net.run(old.shutdown())
    expect(faults.map((fault) => fault.split(' ')[0])).toEqual(codes)
    expect(faults[0]).toMatch(/still running on node 'old' when 'drain' ran out/)
  })

  it('reports NOT_RUN for a job with retry that the last participant aborts', async () => {
    const [old] = [await start('old'), await start('next')]
    void runJob(old, { retry: true })
    await net.until(() => started.length === 1)
    await net.run(old.shutdown())
    expect(faults.map((fault) => fault.split(' ')[0])).toEqual(['RUN_INTERRUPTED', 'NOT_RUN'])
  })

  it('emits one fault if IDs are granted while the only holder is frozen', async () => {
    const [old, holder] = [await start('old'), await start('holder')]
    await net.run(runJob(old))
    await net.run(old.shutdown())
    const next = await start('next')
    next.on('fault', ({ message }) => message.includes('shoal/once') && faults.push(message))
    await net.settled()
    net.freeze(holder)
    for (const id of ['job', 'other']) await net.run(runOnce(next, id, () => {}))
    expect(faults).toEqual([expect.stringMatching(/do not respond or refuse the call, so a job may run again/)])
  })

  it('preserves the outcome of a job that finishes while the last participant drains', async () => {
    const [old, next] = [await start('old'), await start('next')]
    const running = runOnce(old, 'job', () => net.sleep(2_000 * started.push('old')), { retry: true })
    await net.until(() => started.length === 1)
    await net.run(old.shutdown())
    await running
    expect(await net.run(runJob(next, { retry: true }))).toEqual({ ran: false })
    expect(faults).toEqual([])
  })
})

describe('the option quorum', () => {
  it('keeps a job, a worker and a cron task from running on too few nodes', async () => {
    const options = { quorum: 2 }
    const node = await start('a')
    const worker = await keepOne(node, 'worker', () => started.push('worker'), options)
    const message = expect.stringMatching(/only 1 of the nodes .* the quorum is 2/)
    expect(await net.run(runJob(node, options))).toEqual({ ran: false, reason: 'not-allowed', message })
    expect(await net.run(cronCoordinator(node, options).shouldRun('task', 1_000))).toBe(false)
    await net.run(worker.stop())
    expect(started).toEqual([])
  })
})
