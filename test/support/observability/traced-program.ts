/**
 * One process in a chain of traced services. It uses the OpenTelemetry SDK if its argument is `sdk`, and otherwise only
 * the API.
 */

import { context, propagation, ROOT_CONTEXT, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from '@opentelemetry/core'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { RecordedSpans } from './recorded-spans.ts'

export interface TracedSpan {
  readonly name: string
  readonly traceId: string
  readonly spanId: string
  readonly parentId: string | undefined
}

const recorded = new RecordedSpans()
const hasSdk = process.argv[2] === 'sdk'
if (hasSdk) {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()]
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }))
}
let node: ShoalNode

const handlers = {
  /** Provides the service `name`, which calls the service `next` if there is one. Returns the node's address. */
  async start({ name, next, seeds }: { name: string; next?: string; seeds: readonly string[] }): Promise<string> {
    const tracer = hasSdk ? recorded.tracer : trace.getTracer('shoal')
    node = await createNode({ cluster: `traced-${process.ppid}`, name, bind: '127.0.0.1:0', seeds, tracer })
    const tenant = (): unknown => propagation.getActiveBaggage()?.getEntry('tenant')?.value
    await node.provide(name, { run: () => (next === undefined ? tenant() : node.remote(next, 'run', [])) })
    return node.address
  },
  /** Calls a service with baggage. */
  call(service: string): Promise<unknown> {
    const given = propagation.setBaggage(ROOT_CONTEXT, propagation.createBaggage({ tenant: { value: 'Ada' } }))
    return context.with(given, () => node.remote(service, 'run', []))
  },
  spans: (): TracedSpan[] =>
    recorded.all.map((span): TracedSpan => {
      const { traceId, spanId } = span.spanContext()
      return { name: span.name, traceId, spanId, parentId: span.parentSpanContext?.spanId }
    }),
}

export type TracedRequests = typeof handlers

serveRequests(handlers)
