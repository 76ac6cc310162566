/** Counts the outcomes of a load test: in total, for each instance, and for each second. All times are in ms. */
import type { RpcError } from '../../base/errors.js'
import { Percentiles } from '../../node/diagnostics/percentiles.js'

/** A failure has the code of its `RpcError`, or `NOT_SENT` if too many calls were in flight. */
export type Failure = Pick<RpcError, 'message' | 'executed'> & { readonly code: string }

export interface Latencies {
  readonly calls: number
  readonly failed: number
  readonly p50Ms: number | null
  readonly p90Ms: number | null
  readonly p99Ms: number | null
  readonly maxMs: number
}

interface Second {
  readonly second: number
  calls: number
  failed: number
  maxMs: number
  /** The instances that came or went. */
  readonly changes: string[]
}

export interface LoadSummary extends Latencies {
  readonly histogram: readonly { readonly belowMs: number | null; readonly calls: number }[]
  readonly failures: readonly (Failure & { readonly calls: number })[]
  readonly instances: readonly (Latencies & { readonly node: string })[]
  readonly timeline: readonly Second[]
}

const HISTOGRAM_EDGES_MS = [0.3, 1, 3, 10, 30, 100, 300, 1_000, 3_000, 10_000]

class Tally {
  calls = 0
  failed = 0
  #maxMs = 0
  readonly #percentiles = new Percentiles()

  add(ms: number | undefined, hasFailed: boolean): void {
    this.calls++
    if (hasFailed) this.failed++
    if (ms === undefined) return
    this.#maxMs = Math.max(this.#maxMs, ms)
    this.#percentiles.add(ms)
  }

  latencies(): Latencies {
    const at = (fraction: number): number | null => {
      const ms = this.#percentiles.quantile(fraction)
      return ms === undefined ? null : Math.min(ms, this.#maxMs)
    }
    const { calls, failed } = this
    return { calls, failed, p50Ms: at(0.5), p90Ms: at(0.9), p99Ms: at(0.99), maxMs: this.#maxMs }
  }
}

export class LoadResults {
  readonly #total = new Tally()
  readonly #byNode = new Map<string, Tally>()
  readonly #histogram = [...HISTOGRAM_EDGES_MS, null].map((belowMs) => ({ belowMs, calls: 0 }))
  readonly #failures = new Map<string, Failure & { calls: number }>()
  readonly #timeline: Second[] = []

  /** An instance has a row even if it gets no call. */
  addInstance(node: string): Tally {
    const tally = new Tally()
    this.#byNode.set(node, tally)
    return tally
  }

  /** `at` is the time since the start at which the call was due. A call that was not sent has no latency. */
  addCall(at: number, ms: number | undefined, node: string | undefined, failure: Failure | undefined): void {
    const second = this.#secondAt(at)
    second.calls++
    second.maxMs = Math.max(second.maxMs, ms ?? 0)
    this.#total.add(ms, failure !== undefined)
    if (node !== undefined) (this.#byNode.get(node) ?? this.addInstance(node)).add(ms, failure !== undefined)
    const bin = ms === undefined ? undefined : this.#histogram.find(({ belowMs }) => belowMs === null || ms < belowMs)
    if (bin !== undefined) bin.calls++
    if (failure === undefined) return
    second.failed++
    const { code, executed, message } = failure
    const kind = this.#failures.get(`${code} ${executed}`) ?? { code, executed, message, calls: 0 }
    this.#failures.set(`${code} ${executed}`, kind)
    kind.calls++
  }

  addChange(at: number, change: string): void {
    this.#secondAt(at).changes.push(change)
  }

  get total(): Latencies {
    return this.#total.latencies()
  }

  summary(): LoadSummary {
    const nodes = [...this.#byNode].sort(([a], [b]) => (a < b ? -1 : 1))
    const used = this.#histogram.map(({ calls }) => calls > 0)
    return {
      ...this.total,
      histogram: this.#histogram.slice(used.indexOf(true), used.lastIndexOf(true) + 1),
      failures: [...this.#failures.values()].sort((a, b) => b.calls - a.calls),
      instances: nodes.map(([node, tally]) => ({ node, ...tally.latencies() })),
      timeline: this.#timeline,
    }
  }

  #secondAt(at: number): Second {
    const index = Math.floor(at / 1_000)
    for (let second = this.#timeline.length; second <= index; second++)
      this.#timeline.push({ second, calls: 0, failed: 0, maxMs: 0, changes: [] })
    return this.#timeline[index] as Second
  }
}
