/**
 * Propagates the OpenTelemetry context in call headers. The trace travels in the W3C `traceparent` and `tracestate`
 * headers. Baggage and any other fields are handled by the propagator that the application has registered.
 */
import { currentCall } from '../rpc/index.ts'
import { TraceState } from './trace-state.ts'

export type Headers = Readonly<Record<string, string>>

/** The fields that identify a span. */
export interface SpanIds {
  readonly traceId: string
  readonly spanId: string
  readonly traceFlags: number
  readonly isRemote?: boolean
}

/** The part of OpenTelemetry's `SpanContext` interface that shoal uses. */
export interface SpanContextLike extends SpanIds {
  readonly traceState?: { serialize(): string }
}

interface ContextSpan {
  spanContext(): SpanContextLike
  isRecording?(): boolean
}

/** The part of OpenTelemetry's `Context` interface that shoal uses. A context holds the active span and the baggage. */
export interface ContextLike {
  getValue(key: symbol): unknown
  setValue(key: symbol, value: unknown): ContextLike
  deleteValue(key: symbol): ContextLike
}

/** An outgoing call or event whose headers can still be changed. */
interface HeaderCarrier {
  readonly headers: Headers
  /** Does nothing if the header cannot be sent. */
  readonly setHeader: (name: string, value: string) => unknown
}

/** The globals that an SDK registers with the OpenTelemetry API. */
interface ApiGlobals {
  readonly context?: { active(): ContextLike }
  readonly propagation?: {
    inject(context: ContextLike, carrier: Record<string, string>, setter: typeof SETTER): void
    extract(context: ContextLike, carrier: Headers, getter: typeof GETTER): ContextLike
    fields(): string[]
  }
}

// All copies of the OpenTelemetry API share state through these symbols, so they are stable across all 1.x versions.
const API_GLOBALS = Symbol.for('opentelemetry.js.api.1')
const SPAN = Symbol.for('OpenTelemetry Context Key SPAN')

const TRACEPARENT = /^(?!ff|00-.{53})[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(?:-|$)/

const SETTER = {
  set: (carrier: Record<string, string>, name: string, value: string): void => {
    carrier[name] = value
  },
}
const GETTER = { keys: Object.keys, get: headerOf }

/** Returns the active context. If it has no span, the parent span is taken from the headers of the outgoing call. */
export function contextOfCaller(headers: Headers): ContextLike {
  const active = apiGlobals().context?.active() ?? contextOf(new Map())
  return spanOf(active) === undefined ? active.setValue(SPAN, remoteSpan(headers)) : active
}

/** Extracts the context from the headers of an incoming call. */
export function extractContext(headers: Headers): ContextLike {
  const caller = remoteSpan(headers)
  const context = contextOf(new Map([[SPAN, caller]]))
  try {
    return withTraceState(apiGlobals().propagation?.extract(context, headers, GETTER) ?? context, caller?.spanContext())
  } catch {
    return context // Some propagators throw on malformed headers.
  }
}

/** Restores the caller's `tracestate`, which is lost if a propagator of another format, such as B3, sets the span. */
function withTraceState(context: ContextLike, caller: SpanContextLike | undefined): ContextLike {
  if (caller?.traceState === undefined) return context
  const extracted = spanOf(context)
  if (extracted?.traceId !== caller.traceId || extracted.traceState !== undefined) return context
  return context.setValue(SPAN, nonRecordingSpan({ ...extracted, traceState: caller.traceState }))
}

/**
 * Injects the context into the headers of the outgoing call that `span` describes. If `span` is not recording, the last
 * recorded span becomes the callee's parent. Otherwise a service that records nothing would break the trace in two.
 */
export function injectContext(call: HeaderCarrier, context: ContextLike, span: ContextSpan): void {
  const sent = context.setValue(SPAN, isRecorded(span) ? span : lastRecorded(call.headers, context, span))
  const ids = spanOf(sent)
  if (ids !== undefined && isValid(ids)) {
    call.setHeader('traceparent', `00-${ids.traceId}-${ids.spanId}-${ids.traceFlags.toString(16).padStart(2, '0')}`)
    const state = ids.traceState?.serialize()
    // If a sampler has removed the last entry, the inherited header is cleared.
    if (state !== undefined && (state !== '' || headerOf(call.headers, 'tracestate') !== undefined))
      call.setHeader('tracestate', state)
  }
  try {
    injectPropagatorHeaders(call, sent)
  } catch {
    // If the propagator throws, the call proceeds without the propagator's headers.
  }
}

/** Injects the headers of the registered propagator, such as baggage. */
function injectPropagatorHeaders(call: HeaderCarrier, context: ContextLike): void {
  const { propagation, context: manager } = apiGlobals()
  if (propagation === undefined) return
  const carrier: Record<string, string> = {}
  propagation.inject(context, carrier, SETTER)
  const { traceparent, tracestate, baggage, ...others } = carrier
  for (const [name, value] of Object.entries(others)) call.setHeader(name, value)
  const given = headerOf(call.headers, 'baggage')
  if (given !== headerOf(currentCall()?.headers ?? {}, 'baggage')) return // The user set it explicitly.
  if (baggage !== undefined) call.setHeader('baggage', baggage)
  // The handler removed the baggage that arrived with its call, so the inherited header is cleared.
  else if (given !== undefined && manager !== undefined && propagation.fields().includes('baggage'))
    call.setHeader('baggage', '')
}

/** The span of a context, if there is one. */
export function spanOf(context: ContextLike): SpanContextLike | undefined {
  return (context.getValue(SPAN) as ContextSpan | undefined)?.spanContext()
}

/** Chooses the parent to propagate when `span` is not recording. Undefined leaves the trace headers unchanged. */
function lastRecorded(headers: Headers, context: ContextLike, span: ContextSpan): ContextSpan | undefined {
  if (!isValid(span.spanContext())) return undefined
  const parent = context.getValue(SPAN) as ContextSpan | undefined
  if (parent !== undefined && isRecorded(parent)) return parent
  return remoteSpan(headers) === undefined ? span : undefined
}

function isRecorded(span: ContextSpan): boolean {
  return span.isRecording?.() ?? true
}

function isValid({ traceId, spanId }: SpanContextLike): boolean {
  return !/^0*$/.test(traceId) && !/^0*$/.test(spanId)
}

function apiGlobals(): ApiGlobals {
  return (globalThis as { readonly [API_GLOBALS]?: ApiGlobals })[API_GLOBALS] ?? {}
}

/** The caller's span, if the headers name one. */
function remoteSpan(headers: Headers): ContextSpan | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(headerOf(headers, 'traceparent') ?? '') ?? []
  if (traceId === undefined || spanId === undefined || flags === undefined) return undefined
  const ids = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true }
  const state = headerOf(headers, 'tracestate') ?? ''
  return nonRecordingSpan(state === '' ? ids : { ...ids, traceState: new TraceState(state) })
}

function nonRecordingSpan(context: SpanContextLike): ContextSpan {
  return { spanContext: () => context, isRecording: () => false }
}

/** Looks up a header case-insensitively. `name` must be in lower case. */
function headerOf(headers: Headers, name: string): string | undefined {
  if (headers[name] !== undefined) return headers[name]
  const other = Object.keys(headers).find((each) => each.toLowerCase() === name)
  return other === undefined ? undefined : headers[other]
}

function contextOf(values: ReadonlyMap<symbol, unknown>): ContextLike {
  return {
    getValue: (key) => values.get(key),
    setValue: (key, value) => contextOf(new Map(values).set(key, value)),
    deleteValue: (key) => contextOf(new Map([...values].filter(([other]) => other !== key))),
  }
}
