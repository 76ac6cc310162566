/**
 * Records the durations of a node's calls by method and outcome, and those of event handlers by pattern and group.
 *
 * Callers can send arbitrary method names, and each new name would create a permanent time series. To bound the
 * cardinality, a method is recorded as `_OTHER` until a call of it has run, unless an instance advertises it.
 *
 * An error that a contract lists is a normal answer, so its series has the additional attribute `shoal.listed_error`.
 */

import { declaredCode, isRpcError, type RpcError } from '../base/errors.ts'
import { EVENTS_SERVICE } from '../base/names.ts'
import type { CallListener, CallRequest, IncomingCall } from '../rpc/index.ts'
import { type Attributes, DurationHistogram, type DurationSink } from './histogram.ts'

/** Methods and pairs of pattern and group each have this limit, so that a pattern per user leaves room for methods. */
const NAMES_MAX = 200
/** At the limit, a scrape frees the names that have been unused for this long. */
const IDLE_MS = 600_000
/** The number of listed error codes that one method reports by name. Further codes are reported as `_OTHER`. */
const LISTED_CODES_MAX = 20
export const OTHER = '_OTHER'
/** The name of this system in OpenTelemetry's attributes. */
export const SYSTEM = 'shoal'

interface CallSinks {
  readonly called?: DurationSink | undefined
  readonly served?: DurationSink | undefined
  readonly processed?: DurationSink | undefined
}

export class CallSeries implements CallListener {
  readonly #sinks: CallSinks
  readonly #onService: (service: string) => void
  readonly #isAdvertised: (name: MethodName) => boolean
  readonly #other: MethodSeries
  readonly #methods = new Map<string, Map<string, MethodSeries>>()
  readonly #ofCalls = new Set<MethodSeries>()
  readonly #ofEvents = new Set<MethodSeries>()
  /** Caches the last lookup, because consecutive calls usually have the same method. */
  #last: MethodSeries

  /** `onService` is called once per service, when the first of its methods is recorded by name. */
  constructor(sinks: CallSinks, onService: (service: string) => void, isAdvertised: (name: MethodName) => boolean) {
    this.#sinks = sinks
    this.#onService = onService
    this.#isAdvertised = isAdvertised
    this.#other = new MethodSeries({ service: '', method: '' }, OTHER, sinks)
    this.#last = this.#other
  }

  /** One entry per method. The first entry collects all unknown methods. */
  get methods(): readonly MethodSeries[] {
    return [this.#other, ...this.#ofCalls, ...this.#ofEvents]
  }

  /** Call this after a scrape. If a limit is reached, it removes idle series and the series of stopped services. */
  releaseUnused(now: number, isEnded: (service: string) => boolean): void {
    this.#last = this.#other
    for (const table of [this.#ofCalls, this.#ofEvents]) {
      const isFull = table.size >= NAMES_MAX
      for (const series of table) {
        const { service } = series
        series.idleSince ??= now
        const isUnused = now - series.idleSince >= IDLE_MS || (service !== EVENTS_SERVICE && isEnded(service))
        if (!isFull || !isUnused) continue
        table.delete(series)
        this.#methods.get(service)?.delete(keyOf(series))
        if (this.#methods.get(service)?.size === 0) this.#methods.delete(service)
      }
    }
  }

  // When a reader stops a stream early, the attempt counts as cancelled, so the successful call must mark the method as
  // known.
  readonly called = (ms: number, call: CallRequest, error: unknown): void => {
    const series = this.#seriesOf(call, error === undefined && call.stream === true)
    series.called.of(error === undefined ? OK : series.failureOf(error, declaredCode(error, call.listed))).add(ms)
  }

  readonly attempted = (call: CallRequest, error: RpcError | undefined): void => {
    // A one-way call succeeds even if the method does not exist, so it does not prove that the method is known.
    const series = this.#seriesOf(call, hasRun(error) && !call.cast)
    series.attempts.of(error === undefined ? OK : series.failureOf(error, declaredCode(error, call.listed))).value++
  }

  /**
   * For an event handler, `method` is the subscription pattern. Patterns are defined locally, so they are always known.
   */
  readonly served = (ms: number, call: IncomingCall, error: RpcError | undefined): void => {
    const isEvent = call.task !== undefined
    const series = this.#seriesOf(call, isEvent || hasRun(error), isEvent ? this.#ofEvents : this.#ofCalls)
    const durations = isEvent ? series.processed : series.served
    durations.of(error === undefined ? OK : series.failureOf(error, call.listedError)).add(ms)
  }

  #seriesOf(name: MethodName, isKnown: boolean, table: Set<MethodSeries> = this.#ofCalls): MethodSeries {
    const last = this.#last
    if (last.method === name.method && last.service === name.service && last.group === name.group) return last
    const series = this.#methods.get(name.service)?.get(keyOf(name))
    if (series === undefined)
      return table.size < NAMES_MAX && (isKnown || this.#isAdvertised(name)) ? this.#add(name, table) : this.#other
    series.idleSince = undefined
    this.#last = series
    return series
  }

  #add({ service, method, group }: MethodName, table: Set<MethodSeries>): MethodSeries {
    const series = new MethodSeries({ service, method, group }, `${service}/${method}`, this.#sinks)
    const methods = this.#methods.getOrInsert(service, new Map())
    if (methods.size === 0) this.#onService(service)
    methods.set(keyOf(series), series)
    table.add(series)
    return series
  }
}

export interface MethodName {
  readonly service: string
  readonly method: string
  readonly group?: string | undefined
}

function keyOf({ method, group }: MethodName): string {
  return group ? `${method}\0${group}` : method
}

/** The attributes that distinguish the outcomes of a method. */
interface Outcome {
  readonly code: string
  readonly executed?: string | undefined
  /** The code of the handler's error, if a contract lists that error. */
  readonly listed?: string | undefined
}

const OK: Outcome = { code: 'OK' }

class MethodSeries implements MethodName {
  readonly service: string
  readonly method: string
  readonly group: string | undefined
  readonly called: ByOutcome<DurationHistogram>
  readonly served: ByOutcome<DurationHistogram>
  readonly processed: ByOutcome<DurationHistogram>
  readonly attempts: ByOutcome<{ readonly attributes: Attributes; value: number }>
  /** The time of the first scrape after the latest call. */
  idleSince: number | undefined
  readonly #listedCodes = new Set<string>()

  /** `name` is the value of the attribute `rpc.method`. */
  constructor({ service, method, group }: MethodName, name: string, { called, served, processed }: CallSinks) {
    this.service = service
    this.method = method
    this.group = group
    const call = { 'rpc.system.name': SYSTEM, 'rpc.method': name }
    const event = { ...messagingAttributes('process', 'process'), 'messaging.destination.template': method || OTHER }
    const handler = group ? { ...event, 'messaging.consumer.group.name': group } : event
    this.called = histograms(call, called, (outcome) => ({ ...statusOf(outcome), ...executedOf(outcome) }))
    this.served = histograms(call, served, statusOf)
    this.processed = histograms(handler, processed, () => ({}))
    this.attempts = new ByOutcome(statusOf, (status) => ({ attributes: { 'rpc.method': name, ...status }, value: 0 }))
  }

  /** Middleware may fail a call with an arbitrary error, which is recorded under the code `_OTHER`. */
  failureOf(error: unknown, listed: string | undefined): Outcome {
    if (!isRpcError(error)) return { code: OTHER }
    const { code, executed } = error
    if (listed === undefined || code !== 'REMOTE') return { code, executed }
    if (this.#listedCodes.size < LISTED_CODES_MAX) this.#listedCodes.add(listed)
    return { code, executed, listed: this.#listedCodes.has(listed) ? listed : OTHER }
  }
}

function statusOf({ code, listed }: Outcome): Attributes {
  return { 'rpc.status_code': code, ...(listed && { 'shoal.listed_error': listed }) }
}

function executedOf({ executed }: Outcome): Attributes {
  return executed ? { 'shoal.executed': executed } : {}
}

/** Returns the attributes that an outcome adds to a series. Outcomes with equal attributes share their series. */
type AttributesOf = (outcome: Outcome) => Attributes

/** The series of one metric for one method, one for each outcome that has occurred. */
class ByOutcome<Series> {
  readonly #attributesOf: AttributesOf
  readonly #create: (attributes: Attributes) => Series
  #succeeded: Series | undefined
  readonly #failed = new Map<string, Series>()

  constructor(attributesOf: AttributesOf, create: (attributes: Attributes) => Series) {
    this.#attributesOf = attributesOf
    this.#create = create
  }

  of(outcome: Outcome): Series {
    if (outcome === OK) {
      this.#succeeded ??= this.#create(this.#attributesOf(OK))
      return this.#succeeded
    }
    const attributes = this.#attributesOf(outcome)
    const key = Object.values(attributes).join(' ')
    return this.#failed.getOrInsertComputed(key, () => this.#create(attributes))
  }

  all(): Series[] {
    return this.#succeeded === undefined ? [...this.#failed.values()] : [this.#succeeded, ...this.#failed.values()]
  }
}

function histograms(
  common: Attributes,
  sink: DurationSink | undefined,
  own: AttributesOf,
): ByOutcome<DurationHistogram> {
  const attributesOf: AttributesOf = (outcome) =>
    outcome === OK ? own(OK) : { ...own(outcome), 'error.type': outcome.code }
  return new ByOutcome(attributesOf, (attributes) => new DurationHistogram({ ...common, ...attributes }, sink))
}

/** Whether the outcome proves that a handler ran, and therefore that the method exists. */
export function hasRun(error: unknown): boolean {
  return error === undefined || (isRpcError(error) && error.executed === 'yes')
}

/** Returns the OpenTelemetry messaging attributes for publishing or processing an event. */
export function messagingAttributes(name: string, type: string): Record<string, string> {
  return { 'messaging.system': SYSTEM, 'messaging.operation.name': name, 'messaging.operation.type': type }
}
