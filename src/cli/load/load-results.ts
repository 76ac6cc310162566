/** Counts the outcomes of a load test: in total, for each instance, and for each second. All times are in ms. */
import type { RpcError } from '../../base/errors.ts'
import { Percentiles } from '../../node/diagnostics/percentiles.ts'

/** A failure has the code of its `RpcError`, or `NOT_SENT` if too many calls were in flight. */
export type Failure = Pick<RpcError, 'message' | 'executed'> &
  Partial<Pick<RpcError, 'remote'>> & { readonly code: string }

export interface Latencies {
  readonly calls: number
  readonly failed: number
  readonly p50Ms: number | null
  readonly p90Ms: number | null
  readonly p99Ms: number | null
  readonly maxMs: number
}

export type Succeeded = Omit<Latencies, 'failed'> & { readonly callsPerSecond: number }

interface HandlerError {
  readonly code: string | number | null
  readonly message: string
  calls: number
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
  readonly handlerErrors: readonly HandlerError[]
  readonly instances: readonly (Latencies & { readonly node: string })[]
  readonly timeline: readonly Second[]
}

const HISTOGRAM_EDGES_MS = [0.3, 1, 3, 10, 30, 100, 300, 1_000, 3_000, 10_000]
const HANDLER_CODES_MAX = 20
const END_TIMES_MAX = 2_048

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

  p99With(ages: readonly number[]): number {
    const copy = new Tally()
    copy.#percentiles.merge(this.#percentiles.read().buckets)
    copy.#maxMs = this.#maxMs
    for (const age of ages) copy.add(age, false)
    return copy.latencies().p99Ms ?? 0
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
  readonly #succeeded = new Tally()
  readonly #byNode = new Map<string, Tally>()
  readonly #histogram = [...HISTOGRAM_EDGES_MS, null].map((belowMs) => ({ belowMs, calls: 0 }))
  readonly #failures = new Map<string, Failure & { calls: number }>()
  readonly #timeline: Second[] = []
  readonly #handlerErrors = new Map<HandlerError['code'], HandlerError>()
  /** When the successful calls ended, for one in every `#endStride` calls. */
  #endTimes: number[] = []
  #endStride = 1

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
    if (failure === undefined) this.#addSuccess(at, ms ?? 0)
    else this.#addFailure(second, failure)
  }

  #addSuccess(at: number, ms: number): void {
    if (this.#succeeded.calls % this.#endStride === 0) this.#endTimes.push(at + ms)
    this.#succeeded.add(ms, false)
    if (this.#endTimes.length < END_TIMES_MAX) return
    this.#endTimes = this.#endTimes.filter((_, index) => index % 2 === 0)
    this.#endStride *= 2
  }

  #addFailure(second: Second, { code, executed, message, remote }: Failure): void {
    second.failed++
    const kind = this.#failures.getOrInsert(`${code} ${executed}`, { code, executed, message, calls: 0 })
    kind.calls++
    if (code !== 'REMOTE') return
    const thrown = remote?.code ?? null
    const hasRow = thrown === null || this.#handlerErrors.has(thrown) || this.#handlerErrors.size < HANDLER_CODES_MAX
    const key = hasRow ? thrown : '(other)'
    const row = this.#handlerErrors.getOrInsert(key, { code: key, message, calls: 0 })
    row.calls++
  }

  addChange(at: number, change: string): void {
    this.#secondAt(Math.max(0, at)).changes.push(change)
  }

  get total(): Latencies {
    return this.#total.latencies()
  }

  /** The higher p99 of all calls and of the successful calls, if unanswered calls succeeded at these ages. */
  worstP99Ms(ages: readonly number[]): number {
    return Math.max(this.#total.p99With(ages), this.#succeeded.p99With(ages))
  }

  /**
   * A service with a backlog takes longer to answer the calls than it took to send them, which lowers its rate. That
   * time is extrapolated from the middle half of the answers, so that a few slow calls do not change it.
   */
  succeeded(sendingMs: number): Succeeded {
    const ends = this.#endTimes
    const quarter = Math.ceil(ends.length / 4)
    const middle = ends.slice(quarter, -quarter)
    const gapMs = middle.length < 2 ? 0 : (Math.max(...middle) - Math.min(...middle)) / (middle.length - 1)
    const answeringMs = Math.min(gapMs * ends.length, ends.at(-1) ?? 0)
    const { failed: _, ...latencies } = this.#succeeded.latencies()
    return { ...latencies, callsPerSecond: (1_000 * latencies.calls) / Math.max(1, sendingMs, answeringMs) }
  }

  summary(): LoadSummary {
    const nodes = [...this.#byNode].sort(([a], [b]) => (a < b ? -1 : 1))
    const used = this.#histogram.map(({ calls }) => calls > 0)
    return {
      ...this.total,
      histogram: this.#histogram.slice(used.indexOf(true), used.lastIndexOf(true) + 1),
      failures: [...this.#failures.values()].sort((a, b) => b.calls - a.calls),
      handlerErrors: [...this.#handlerErrors.values()].sort((a, b) => b.calls - a.calls),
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
