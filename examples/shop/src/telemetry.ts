/** Sets up logs and traces for one process. */
import { trace } from '@opentelemetry/api'
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { resourceFromAttributes } from '@opentelemetry/resources'
import { BatchSpanProcessor, NodeTracerProvider } from '@opentelemetry/sdk-trace-node'
import { pino } from 'pino'

export function startTelemetry(serviceName: string) {
  const { LOG_LEVEL = 'info', OTEL_EXPORTER_OTLP_ENDPOINT } = process.env
  const provider = new NodeTracerProvider({
    resource: resourceFromAttributes({ 'service.name': serviceName, 'process.pid': process.pid }),
    spanProcessors: OTEL_EXPORTER_OTLP_ENDPOINT ? [new BatchSpanProcessor(new OTLPTraceExporter())] : [],
  })
  provider.register()

  const log = pino({
    level: LOG_LEVEL,
    base: null, // `shoal up` prefixes each line with the name of its process
    mixin: () => ({ traceId: trace.getActiveSpan()?.spanContext().traceId }),
  })
  return { log, tracer: trace.getTracer('shoal'), flush: () => provider.shutdown() }
}
