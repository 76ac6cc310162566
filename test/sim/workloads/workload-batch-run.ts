/** Runs a workload with low-priority batches on real nodes in virtual time. */
import { seededRandom } from '../../../src/base/random.ts'
import { createTestNetwork, type ShoalNode, type TestNetwork } from '../../../src/testing/index.ts'
import type { Batch, BatchWorkload } from './workload-batch-plan.ts'
import { DISTRIBUTIONS, describeFailure, type Outcome, Pool } from './workload-run.ts'

type Caller = Pick<ShoalNode, 'stub'>
type Method = (...args: unknown[]) => Promise<void>
export type Result = Omit<Outcome, 'id'>

export interface BatchResults {
  /** The normal calls that use the pool, and that started while a batch was running. */
  readonly normal: Result[]
  readonly low: Result[]
  /** The time that the batches took, as a multiple of the time that the spare capacity allows. */
  readonly slowdown: number
}

const LONG_POLLS = 5
const CACHED_EVERY_MS = 40
/** The longest time for which a quick batch holds a connection. */
export const QUICK_MS_MAX = 499

export async function runBatchWorkload(workload: BatchWorkload): Promise<BatchResults> {
  const net = createTestNetwork({ seed: workload.seed, latencyMs: 0.5 })
  try {
    return await new BatchRun(net, workload).finish()
  } finally {
    await net.close()
  }
}

class BatchRun {
  readonly #net: TestNetwork
  readonly #workload: BatchWorkload
  readonly #normal: Result[] = []
  readonly #low: Result[] = []
  /** The total time for which the calls of each priority need a connection. */
  readonly #workMs = { normal: 0, low: 0 }
  #isRunning = true
  #startMs = 0

  constructor(net: TestNetwork, workload: BatchWorkload) {
    this.#net = net
    this.#workload = workload
  }

  async finish(): Promise<BatchResults> {
    const { batches, slots } = this.#workload
    await this.#deploy()
    const web = await this.#startNode()
    const callers: Caller[][] = []
    for (const batch of batches) callers.push(await this.#startCallers(batch))
    await this.#net.settled()
    this.#startMs = this.#net.now()
    const traffic = Promise.all([this.#runQueries(web), ...this.#runOtherTraffic(web)])
    const jobs = Promise.all(batches.map((batch, index) => this.#runBatch(batch, index, callers[index] ?? [])))
    void jobs.finally(() => (this.#isRunning = false)).catch(() => {})
    while (this.#isRunning) await this.#net.advance(500) // Cheaper than `run`, which polls.
    await this.#net.run(Promise.all([jobs, traffic]), { timeout: 120_000 })
    const fromMs = Math.min(...batches.map(({ atMs }) => atMs))
    const tookMs = Math.max(...this.#low.map((each) => each.atMs + each.tookMs)) - fromMs
    const spareMs = slots * tookMs - this.#workMs.normal
    return { normal: this.#normal, low: this.#low, slowdown: spareMs / this.#workMs.low }
  }

  async #deploy(): Promise<void> {
    const { instances, slots, batches } = this.#workload
    const pool = new Pool(slots)
    const timeout = Math.max(60_000, ...batches.map(({ timeoutMs }) => timeoutMs))
    for (let count = 0; count < instances; count++) {
      const node = await this.#startNode()
      const work = async (method: string, ms: number, usesPool: boolean, isCycle = false): Promise<void> => {
        if (isCycle) await node.remote('relay', 'pass', [method, ms, usesPool], { timeout })
        else await (usesPool ? pool.use(() => this.#net.sleep(ms)) : this.#net.sleep(ms))
      }
      const names = ['query', 'cached', 'poll', ...batches.map(({ method }) => method)]
      const methods = Object.fromEntries(names.map((name) => [name, work.bind(undefined, name)]))
      await this.#net.run(node.provide('backend', methods))
    }
    if (batches.every(({ route }) => route === 'direct')) return
    const relay = await this.#startNode()
    const pass = (method: string, ...args: unknown[]) => relay.remote('backend', method, args, { timeout })
    await this.#net.run(relay.provide('relay', { pass }))
  }

  async #startNode(): Promise<ShoalNode> {
    const node = await this.#net.node()
    node.on('fault', () => {}) // Handlers that outlive their calls are expected, and would print a warning.
    return node
  }

  async #startCallers({ callers }: Batch): Promise<Caller[]> {
    if (callers === 'client') return [await this.#net.client()]
    const nodes: Caller[] = []
    while (nodes.length < callers) nodes.push(await this.#startNode())
    return nodes
  }

  async #runBatch(batch: Batch, index: number, callers: readonly Caller[]): Promise<void> {
    const { seed, distribution } = this.#workload
    const { method, usesPool, latencyMs, route } = batch
    const random = seededRandom(1_000 * seed + index + 1)
    const options = { priority: 'low', timeout: batch.timeoutMs } as const
    const calls: Promise<Result>[] = []
    await this.#net.sleep(batch.atMs)
    while (calls.length < batch.calls) {
      const drawnMs = latencyMs * DISTRIBUTIONS[usesPool ? distribution : 'narrow'](random)
      const ms = usesPool && latencyMs <= QUICK_MS_MAX ? Math.min(QUICK_MS_MAX, drawnMs) : drawnMs
      if (usesPool) this.#workMs.low += ms
      const caller = callers[calls.length % callers.length] as Caller
      const call =
        route === 'chain'
          ? caller.stub<Record<'pass', Method>>('relay', options).pass(method, ms, usesPool)
          : caller.stub<Record<string, Method>>('backend', options)[method]?.(ms, usesPool, route === 'cycle')
      calls.push(this.#resultOf(call as Promise<void>))
      if (batch.spreadMs > 0) await this.#net.sleep(batch.spreadMs / batch.calls)
    }
    this.#low.push(...(await Promise.all(calls)))
  }

  async #runQueries(web: ShoalNode): Promise<void> {
    const { seed, utilization, slots, latencyMs, distribution, timeoutMs, batches } = this.#workload
    const random = seededRandom(1_000 * seed)
    const calls: Promise<Result>[] = []
    while (this.#isRunning && utilization > 0) {
      const ms = latencyMs * Math.min(5.5, DISTRIBUTIONS[distribution](random))
      const call = this.#resultOf(web.remote('backend', 'query', [ms, true], { timeout: timeoutMs }))
      if (batches.some(({ atMs }) => atMs <= this.#now())) {
        calls.push(call)
        this.#workMs.normal += ms
      }
      await this.#net.sleep((-Math.log(1 - random()) * latencyMs) / (utilization * slots))
    }
    this.#normal.push(...(await Promise.all(calls)))
  }

  #runOtherTraffic(web: ShoalNode): Promise<void>[] {
    const { traffic, extra, checkEveryMs } = this.#workload
    const repeat = async (method: string, ms: number, pauseMs: number): Promise<void> => {
      while (this.#isRunning) {
        await this.#resultOf(web.remote('backend', method, [ms, false], { timeout: 30_000 }))
        await this.#net.sleep(pauseMs)
      }
    }
    if (traffic === 'health check') return [repeat('cached', 0, checkEveryMs)]
    if (extra === 'cached') return [repeat('cached', 0, CACHED_EVERY_MS)]
    const polls = extra === 'long polls' ? LONG_POLLS : 0
    return Array.from({ length: polls }, (_, index) => repeat('poll', 2_000 * (index + 1), 10))
  }

  async #resultOf(call: Promise<unknown>): Promise<Result> {
    const atMs = this.#now()
    const error = await call.then(() => undefined, describeFailure)
    return { atMs, tookMs: this.#now() - atMs, error }
  }

  #now(): number {
    return this.#net.now() - this.#startMs
  }
}
