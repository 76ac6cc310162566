/** Sets up logs and traces for one process. */
import { context, propagation, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { resourceFromAttributes } from '@opentelemetry/resources'
import { BatchSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { pino } from 'pino'

export function startTelemetry(serviceName: string) {
  const { LOG_LEVEL = 'info', OTEL_EXPORTER_OTLP_ENDPOINT } = process.env
  const provider = new TracerProvider({
    resource: resourceFromAttributes({ 'service.name': serviceName, 'process.pid': process.pid }),
    spanProcessors: OTEL_EXPORTER_OTLP_ENDPOINT ? [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })] : [],
  })
  trace.setGlobalTracerProvider(provider)
  context.setGlobalContextManager(new AsyncLocalStorageContextManager())
  propagation.setGlobalPropagator(new W3CTraceContextPropagator())

  const log = pino({
    level: LOG_LEVEL,
    base: null, // `shoal up` prefixes each line with the name of its process
    mixin: () => ({ traceId: trace.getActiveSpan()?.spanContext().traceId }),
  })
  return { log, tracer: trace.getTracer('shoal'), flush: () => provider.shutdown() }
}
