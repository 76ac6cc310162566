/** A tracer from the OpenTelemetry SDK that records finished spans in memory. */
import { SpanKind, type Tracer } from '@opentelemetry/api'
import { InMemorySpanExporter, type ReadableSpan, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'

export class RecordedSpans {
  readonly #exporter = new InMemorySpanExporter()
  readonly tracer: Tracer = new TracerProvider({
    spanProcessors: [new SimpleSpanProcessor({ exporter: this.#exporter })],
  }).getTracer('shoal')

  get all(): readonly ReadableSpan[] {
    return this.#exporter.getFinishedSpans()
  }

  get traces(): number {
    return new Set(this.all.map((span) => span.spanContext().traceId)).size
  }

  /** Returns each span as `parent > span`, with span kinds, in the order in which the spans ended. */
  tree(): string[] {
    const names = new Map(this.all.map((span) => [span.spanContext().spanId, `${SpanKind[span.kind]} ${span.name}`]))
    return this.all.map((span) => {
      const parent = span.parentSpanContext?.spanId
      return `${parent === undefined ? '' : (names.get(parent) ?? 'unknown')} > ${names.get(span.spanContext().spanId)}`
    })
  }

  reset(): void {
    this.#exporter.reset()
  }
}
