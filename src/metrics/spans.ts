/**
 * Creates OpenTelemetry spans for calls and events, following the semantic conventions. A call has one client span that
 * covers all attempts, and a server span on each node that serves or refuses it. An event has one producer span, and a
 * consumer span for each handler. Calls to shoal's own services have no spans.
 */
import { asError, declaredCode, isRpcError } from '../base/errors.ts'
import { overrideHeaders } from '../base/header-collections.ts'
import { messageOf } from '../base/names.ts'
import type { PublishInSpan } from '../events/index.ts'
import { type CallSpans, currentCall, type IncomingCall, mergeHeaders, tryAddHeader } from '../rpc/index.ts'
import { hasRun, type MethodName, messagingAttributes, OTHER, SYSTEM } from './call-series.ts'
import {
  type ContextLike,
  contextOfCaller,
  extractContext,
  type Headers,
  injectContext,
  type SpanContextLike,
  type SpanIds,
  spanOf,
} from './trace-context.ts'

type SpanAttributes = Record<string, string | string[]>

/** The part of OpenTelemetry's `Span` interface that shoal uses. */
export interface SpanLike {
  spanContext(): SpanContextLike
  setAttributes(attributes: SpanAttributes): unknown
  setStatus(status: { code: number; message?: string }): unknown
  end(): void
  updateName?(name: string): unknown
  isRecording?(): boolean
}

/** The options with which shoal starts a span. */
export interface SpanOptionsLike {
  kind?: number
  attributes?: SpanAttributes
  links?: { context: SpanIds }[]
}

/** The part of the `Tracer` interface of `@opentelemetry/api` that shoal uses. */
export interface TracerLike {
  startSpan(name: string, options?: SpanOptionsLike, context?: ContextLike): SpanLike
  startActiveSpan<Result>(
    name: string,
    options: SpanOptionsLike,
    context: ContextLike,
    work: (span: SpanLike) => Result,
  ): Result
}

export interface NodeSpans extends CallSpans {
  readonly published: PublishInSpan
}

// The values of `SpanKind` and `SpanStatusCode.ERROR` in the OpenTelemetry API.
const KINDS = { server: 1, client: 2, producer: 3, consumer: 4 } as const
const ERROR = 2

/** Creates the tracing hooks of a node. `hasMethod` returns whether a service is known to have a method. */
export function tracerSpans(
  tracer: TracerLike,
  hasMethod: (service: string, method: string) => boolean,
  isBuiltIn: (service: string) => boolean,
): NodeSpans {
  const isKnown = ({ service, method }: MethodName): boolean => hasMethod(service, method)
  return {
    called: (trace) => {
      if (isBuiltIn(trace.service)) return () => {}
      const context = contextOfCaller(trace.headers)
      const call = new CallSpan(trace, isKnown(trace))
      // The conventions want the logical target, such as a name in a service registry, not the instance that answers.
      const attributes = { ...call.attributes, 'server.address': trace.service }
      const span = tracer.startSpan(call.name, { kind: KINDS.client, attributes }, context)
      injectContext(trace, context, span)
      return (error) => {
        span.setAttributes({ 'shoal.nodes': [...trace.nodes] })
        call.end(span, error, declaredCode(error, trace.listed))
      }
    },
    served: (served, serve) => {
      const context = extractContext(served.headers)
      if (served.task !== undefined) return inConsumerSpan(tracer, served, context, serve)
      if (isBuiltIn(served.service)) return serve(() => {})
      const call = new CallSpan(served, isKnown(served))
      const attributes = { ...call.attributes, 'shoal.caller': served.caller.node }
      return tracer.startActiveSpan(call.name, { kind: KINDS.server, attributes }, context, (span) =>
        serve((error) => call.end(span, error, served.listedError)),
      )
    },
    published: async (event, own, send) => {
      const inherited = mergeHeaders(currentCall()?.headers, undefined) ?? {}
      // If the event has a `traceparent` of another trace, adding that header removes the inherited `tracestate`.
      const base = tryAddHeader(inherited, 'traceparent', own?.['traceparent']) ?? inherited
      const carrier = new EventHeaders(overrideHeaders(base, own))
      const context = contextOfCaller(carrier.headers)
      const attributes = { ...messagingAttributes('publish', 'send'), 'messaging.destination.name': event }
      const span = tracer.startSpan(`publish ${event}`, { kind: KINDS.producer, attributes }, context)
      injectContext(carrier, context, span)
      try {
        const taken = await send(carrier.headers)
        end(span, undefined)
        return taken
      } catch (error) {
        end(span, error)
        throw error
      }
    },
  }
}

/**
 * Names and ends the span of a call. Callers can send arbitrary method names, so an unknown method is used as the span
 * name only after the call has run. This bounds the cardinality of span names.
 */
class CallSpan {
  readonly #method: string
  readonly #isKnown: boolean
  readonly #isOneWay: boolean

  constructor({ service, method, cast }: MethodName & { readonly cast: boolean }, isKnown: boolean) {
    this.#method = `${service}/${method}`
    this.#isKnown = isKnown
    this.#isOneWay = cast
  }

  get name(): string {
    return this.#isKnown ? this.#method : SYSTEM
  }

  get attributes(): SpanAttributes {
    return { 'rpc.system.name': SYSTEM, 'rpc.method': this.#isKnown ? this.#method : OTHER }
  }

  /** `listed` is the code of a typed error, which is a normal answer and does not mark the span as failed. */
  end(span: SpanLike, error: unknown, listed: string | undefined): void {
    if (!this.#isKnown && !this.#isOneWay && hasRun(error)) {
      span.updateName?.(this.#method)
      span.setAttributes({ 'rpc.method': this.#method })
    } else if (!this.#isKnown) span.setAttributes({ 'rpc.method_original': this.#method })
    span.setAttributes({ 'rpc.status_code': error === undefined ? 'OK' : codeOf(error) })
    const isTyped = listed !== undefined && codeOf(error) === 'REMOTE'
    if (isTyped) span.setAttributes({ 'shoal.listed_error': listed })
    end(span, isTyped ? undefined : error)
  }
}

/** A header carrier for an event that is being published. */
class EventHeaders {
  headers: Headers

  constructor(headers: Headers) {
    this.headers = headers
  }

  readonly setHeader = (name: string, value: string): void => {
    this.headers = tryAddHeader(this.headers, name, value) ?? this.headers
  }
}

/**
 * Runs an event handler in a consumer span. The call's arguments are the data and the event name, and its method is the
 * subscription pattern.
 */
function inConsumerSpan<Result>(
  tracer: TracerLike,
  { method: pattern, args, group }: IncomingCall,
  context: ContextLike,
  serve: (end: (error: unknown) => void) => Result,
): Result {
  const destination = { 'messaging.destination.name': String(args[1]), 'messaging.destination.template': pattern }
  const attributes: SpanAttributes = { ...messagingAttributes('process', 'process'), ...destination }
  if (group) attributes['messaging.consumer.group.name'] = group
  const producer = spanOf(context)
  const links = producer === undefined ? [] : [{ context: producer }]
  return tracer.startActiveSpan(`process ${pattern}`, { kind: KINDS.consumer, attributes, links }, context, (span) =>
    serve((error) => end(span, error)),
  )
}

function end(span: SpanLike, error: unknown): void {
  if (error !== undefined) {
    const executed = isRpcError(error) ? { 'shoal.executed': error.executed } : {}
    span.setAttributes({ 'error.type': codeOf(error), ...executed })
    span.setStatus({ code: ERROR, message: messageOf(asError(error)) })
  }
  span.end()
}

function codeOf(error: unknown): string {
  return isRpcError(error) ? error.code : OTHER
}
