/** `keepOne` workers that fail or freeze. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { type KeepOptions, keepOne, type WorkContext } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'
import { WorkerLog } from './worker-log.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

async function start(name: string): Promise<ShoalNode> {
  const node = await net.node({ name })
  node.on('fault', () => {})
  return node
}

describe('a worker that keeps failing', () => {
  // The second duration is longer than the longest backoff, so the backoff starts again after each failure.
  it.each([0, 31_000])('moves to a healthy node after three failures of %i ms each', async (failsAfterMs) => {
    const [a, b] = [await start('a'), await start('b')]
    const history = new WorkerLog(net)
    let attempts = 0
    await keepOne(a, 'outbox', async () => {
      attempts++
      await net.sleep(failsAfterMs)
      throw new Error('no space left on device')
    })
    await net.until(() => attempts === 1)
    await keepOne(b, 'outbox', history.on(b))
    await net.until(() => history.active.size === 1, { timeout: 3 * failsAfterMs + 5_000 })
    await net.advance(10_000)
    expect([attempts, history.log]).toEqual([3, ['b begins']])
    const labels = { shoal_job: 'outbox', shoal_outcome: 'failed' }
    expect(sampleValue(parseMetrics(a.metrics()), 'shoal_once_runs_total', labels)).toBe(1)
  })

  it('is retried with backoff if it fails on every node, and recovers when the cause is gone', async () => {
    const nodes = [await start('a'), await start('b')]
    const history = new WorkerLog(net)
    const failures: string[] = []
    let isBroken = true
    for (const node of nodes)
      await keepOne(node, 'outbox', (context) => (isBroken ? failures.push(node.name) : history.on(node)(context)))
    await net.advance(40_000)
    expect([...failures].sort().join('')).toBe('aaaaaabbbbbb')
    isBroken = false
    await net.until(() => history.active.size === 1, { timeout: 31_000 })
  })

  it('can be stopped at once while its node waits for another node to take over', async () => {
    let attempts = 0
    const worker = await keepOne(await start('a'), 'outbox', () => attempts++)
    await net.until(() => attempts === 4)
    await net.advance(100)
    await net.run(worker.stop(), { timeout: 100 })
    await net.advance(10_000)
    expect(attempts).toBe(4)
  })
})

describe('the option lease', () => {
  /** Starts the work on the node `a`, and then lets the other nodes stand by. */
  async function elect(
    others: string[],
    work: (context: WorkContext, node: ShoalNode) => unknown,
    options: KeepOptions,
  ) {
    const a = await start('a')
    const history = new WorkerLog(net)
    await keepOne(a, 'outbox', (context) => work(context, a), options)
    await net.advance(2_500)
    for (const name of others) {
      const node = await start(name)
      await keepOne(node, 'outbox', history.on(node), options)
    }
    await net.advance(5_000)
    expect(history.log).toEqual([])
    return { a, history }
  }

  it.each([[['b']], [['b', 'c']]])('lets one of %j replace a frozen worker soon after the lease', async (others) => {
    const signals: AbortSignal[] = []
    let abortedAt = 0
    const work = async ({ signal }: WorkContext): Promise<void> => {
      signals.push(signal)
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      abortedAt = net.now()
    }
    const { a, history } = await elect(others, work, { lease: 4_000 })
    net.freeze(a)
    await net.advance(3_500)
    expect(history.log).toEqual([])
    await net.until(() => history.active.size === 1, { timeout: 3_000 })

    const resumedAt = net.now()
    net.thaw(a)
    await net.advance(5_000)
    expect(abortedAt).toBeGreaterThanOrEqual(resumedAt)
    expect(abortedAt - resumedAt).toBeLessThan(5)
    expect(history.active.size + signals.filter((signal) => !signal.aborted).length).toBe(1)
  })

  it.each<[string, (signal: AbortSignal) => unknown]>([
    ['aborted', (signal) => signal.aborted],
    ['throwIfAborted', (signal) => signal.throwIfAborted()],
  ])('stops a worker that checks %s before its first step after a freeze', async (_, check) => {
    let steps = 0
    const work = async ({ signal }: WorkContext, node: ShoalNode): Promise<void> => {
      while ((await node.clock.sleep(50)) && !check(signal)) steps++
    }
    const { a } = await elect(['b', 'c'], work, { lease: 2_000 })
    net.freeze(a)
    await net.advance(5_000)
    const before = steps
    net.thaw(a)
    await net.advance(2_000)
    expect(before).toBeGreaterThan(0)
    expect(steps).toBe(before)
  })

  it('does not interrupt a worker that is frozen for less than the lease', async () => {
    const own = new WorkerLog(net)
    const { a, history } = await elect(['b', 'c'], (context, node) => own.on(node)(context), { lease: 4_000 })
    net.freeze(a)
    await net.advance(3_000)
    net.thaw(a)
    await net.advance(6_000)
    expect([own.log, history.log]).toEqual([['a begins'], []])
  })

  it('keeps the lease for a worker that takes longer than the lease to stop', async () => {
    let standbysAtEnd: number | undefined
    const work = async ({ signal }: WorkContext): Promise<void> => {
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      await net.sleep(4_500)
      standbysAtEnd = history.active.size
    }
    const { a, history } = await elect(['b', 'c'], work, { lease: 2_000 })
    await net.run(a.leave())
    await net.until(() => history.active.size === 1)
    expect(standbysAtEnd).toBe(0)
  })

  it('must be between 2 and 45 s', async () => {
    const refused = keepOne(await start('a'), 'outbox', () => {}, { lease: 5 })
    await expect(refused).rejects.toThrow('lease must be a number of ms from 2000 to 45000, got 5')
  })
})
