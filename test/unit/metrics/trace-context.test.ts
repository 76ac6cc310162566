/** Tests the propagation of traces and baggage across several services, using the official OpenTelemetry packages. */
import {
  type Context,
  context,
  createTraceState,
  propagation,
  ROOT_CONTEXT,
  type TextMapPropagator,
  type Tracer,
  type TraceState,
  trace,
} from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import {
  CompositePropagator,
  suppressTracing,
  W3CBaggagePropagator,
  W3CTraceContextPropagator,
} from '@opentelemetry/core'
import { AlwaysOffSampler, SamplingDecision, TracerProvider } from '@opentelemetry/sdk-trace'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { RecordedSpans } from '../../support/observability/recorded-spans.ts'

const recorded = new RecordedSpans()
const { tracer } = recorded
const unsampled = new TracerProvider({ sampler: new AlwaysOffSampler() }).getTracer('shoal')

const TRACE = '0af7651916cd43dd8448eb211c80319c'
const PARENT = `00-${TRACE}-b7ad6b7169203331-01`

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()]
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }))
})
afterEach(async () => {
  await net.close()
  recorded.reset()
  context.disable()
  propagation.disable()
})

/** Starts one service per tracer. Each service calls the next, and the last service returns the result of `last`. */
async function chain(tracers: readonly (Tracer | undefined)[], last: () => unknown): Promise<ShoalNode> {
  const nodes: ShoalNode[] = []
  for (const [at, each] of tracers.entries())
    nodes.push(await net.node({ name: `n${at}`, ...(each === undefined ? {} : { tracer: each }) }))
  for (const [at, node] of nodes.entries()) {
    const next = (): unknown => node.callCb(`s${at + 1}`, 'run', [])
    await net.run(node.provide(`s${at}`, { run: at === nodes.length - 1 ? last : next }))
  }
  await net.settled()
  return nodes[0] as ShoalNode
}

const withHeaders = (headers: Readonly<Record<string, string>>): Context => propagation.extract(ROOT_CONTEXT, headers)

describe('a trace', () => {
  const ways: readonly (readonly [string, Tracer | undefined])[] = [
    ['has no tracer', undefined],
    ['has the tracer of an API without SDK', trace.getTracer('shoal')],
    ['samples nothing', unsampled],
  ]
  it.each(ways)('continues through a service that %s', async (_way, second) => {
    const first = await chain([tracer, second, tracer, tracer], () => 1)
    await net.run(first.callCb('s0', 'run', []))
    expect(recorded.traces).toBe(1)
    expect(recorded.tree()).toEqual([
      'CLIENT s3/run > SERVER s3/run',
      'SERVER s2/run > CLIENT s3/run',
      'CLIENT s1/run > SERVER s2/run',
      'SERVER s0/run > CLIENT s1/run',
      'CLIENT s0/run > SERVER s0/run',
      ' > CLIENT s0/run',
    ])
  })

  it('continues when no context manager is registered', async () => {
    context.disable()
    const first = await chain([tracer, tracer, tracer], () => 1)
    await net.run(first.callCb('s0', 'run', []))
    expect(recorded.traces).toBe(1)
  })

  it('stays unsampled downstream if its root is not sampled', async () => {
    const first = await chain([unsampled, undefined], () => currentCall()?.traceparent)
    expect(await net.run(first.callCb('s0', 'run', []))).toMatch(/^00-[0-9a-f]{32}-[0-9a-f]{16}-00$/)
  })

  it('is not propagated when tracing is suppressed', async () => {
    const first = await chain([tracer], () => ({ ...currentCall()?.headers }))
    const headers = await context.with(suppressTracing(withHeaders({ traceparent: PARENT })), () =>
      net.run(first.callCb('s0', 'run', [])),
    )
    expect(headers).toEqual({})
  })

  it('carries tracestate, even through a service without a tracer', async () => {
    const state = (): unknown => trace.getActiveSpan()?.spanContext().traceState?.serialize()
    const first = await chain([tracer, undefined, tracer], state)
    const from = withHeaders({ traceparent: PARENT, tracestate: 'rojo=1, bad key=2,congo=t61' })
    expect(await context.with(from, () => net.run(first.callCb('s0', 'run', [])))).toBe('rojo=1,congo=t61')
    expect(recorded.all.every((span) => span.spanContext().traceId === TRACE)).toBe(true)
  })

  it.each([
    ['00-00000000000000000000000000000000-b7ad6b7169203331-01'],
    [`00-${TRACE}-0000000000000000-01`],
    [`ff-${TRACE}-b7ad6b7169203331-01`],
    [`${PARENT}-more`],
    ['%'],
  ])('restarts after the invalid traceparent %s', async (traceparent) => {
    await chain([tracer], () => 1)
    const plain = await net.node({ name: 'plain' })
    await net.settled()
    const headers = { traceparent, tracestate: '=,=;%', baggage: '%%=%,;;=,__proto__=1,=' }
    expect(await net.run(plain.callCb('s0', 'run', [], { headers }))).toBe(1)
    expect(recorded.tree()).toEqual([' > SERVER s0/run'])
  })

  it('continues from a header name in any letter case, and from a later traceparent version', async () => {
    const first = await chain([tracer], () => 1)
    for (const headers of [{ Traceparent: PARENT }, { traceparent: `cc${PARENT.slice(2)}-what` }])
      await net.run(first.callCb('s0', 'run', [], { headers }))
    expect(recorded.all.map((span) => span.spanContext().traceId)).toEqual(Array(4).fill(TRACE))
  })
})

describe('tracestate', () => {
  const activeState = (): TraceState | undefined => trace.getActiveSpan()?.spanContext().traceState
  const state = (): unknown => activeState()?.serialize()
  const ids = { traceId: TRACE, spanId: 'b7ad6b7169203331', traceFlags: 1, isRemote: true }
  const callerContext = trace.setSpanContext(ROOT_CONTEXT, { ...ids, traceState: createTraceState('rojo=1,congo=t61') })
  /** Sets the span without a trace state, as the propagators for B3 and Jaeger do. */
  const otherFormat: TextMapPropagator = {
    inject: () => {},
    extract: (given) => trace.setSpanContext(given, ids),
    fields: () => [],
  }
  const withState = (tracestate: string) => ({ headers: { traceparent: PARENT, TraceState: tracestate } })
  beforeEach(() => propagation.disable())

  it.each([
    ['no propagator', undefined],
    ['the W3C propagator', new W3CTraceContextPropagator()],
    ['a propagator of another format', otherFormat],
  ])('reaches the handlers of calls, streams and events with %s', async (_name, propagator) => {
    if (propagator !== undefined) propagation.setGlobalPropagator(propagator)
    const [web, api] = [await net.node({ tracer }), await net.node({ tracer })]
    const seen: unknown[] = []
    const record = (): void => void seen.push(state())
    async function* items(): AsyncGenerator<number> {
      yield 1
      record()
    }
    await net.run(api.provide('orders', { record, items }))
    await net.run(api.subscribe('placed', record))
    await net.run(api.subscribe('placed', record, { group: 'mailer', retries: 1 }))
    await net.settled()
    const send = async (): Promise<void> => {
      await web.callCb('orders', 'record', [])
      await api.callCb('orders', 'record', [])
      for await (const item of web.streamCb('orders', 'items', [])) expect(item).toBe(1)
      await web.publish('placed', 1)
    }
    await context.with(callerContext, () => net.run(send()))
    await net.advance(100)
    expect(seen).toEqual(Array(5).fill('rojo=1,congo=t61'))
  })

  it('is taken from the headers of a call, without invalid or repeated entries and up to 32 entries', async () => {
    const first = await chain([tracer, tracer], state)
    const received = (header: string) => net.run(first.callCb('s0', 'run', [], withState(header)))
    expect(await received(' a=1 ,,Bad=2,b=x=y,c=,a=3,\tt@v=a b,d=é,e')).toBe('a=1,t@v=a b')
    const many = Array.from({ length: 40 }, (_, at) => `k${at}=1`)
    expect(await received(many.join())).toBe(many.slice(0, 32).join())
  })

  it('can be read and changed like the trace state of the OpenTelemetry API', async () => {
    const use = (given: TraceState | undefined): unknown[] => [
      [given?.get('b'), given?.get('none')],
      [given?.set('b', '3'), given?.set('c', '4'), given?.unset('a'), given].map((each) => each?.serialize()),
    ]
    const first = await chain([tracer], () => use(activeState()))
    expect(await net.run(first.callCb('s0', 'run', [], withState('a=1,b=2')))).toEqual(use(createTraceState('a=1,b=2')))
  })

  it('is not passed on after a sampler has removed its last entry', async () => {
    const shouldSample = (parent: Context) => {
      const traceState = trace.getSpanContext(parent)?.traceState?.unset('a')
      return { decision: SamplingDecision.RECORD_AND_SAMPLED, ...(traceState && { traceState }) }
    }
    const removing = new TracerProvider({ sampler: { shouldSample } }).getTracer('shoal')
    const first = await chain([tracer, removing, tracer], state)
    const headers = { traceparent: PARENT, tracestate: 'a=1' }
    expect(await net.run(first.callCb('s0', 'run', [], { headers: { ...headers, tracestate: 'a=1,b=2' } }))).toBe('b=2')
    expect(await net.run(first.callCb('s0', 'run', [], { headers }))).toBeUndefined()
  })

  it('is not inherited by an event that belongs to another trace', async () => {
    context.disable()
    const headers = { traceparent: PARENT.replace('0af', '1af') }
    const first: ShoalNode = await chain([tracer], () => first.publish('placed', 1, { headers }))
    const seen: unknown[] = []
    await net.run(
      first.subscribe('placed', () =>
        seen.push(Object.keys(currentCall()?.headers ?? {}).filter((name) => /^trace/i.test(name))),
      ),
    )
    await net.run(first.callCb('s0', 'run', [], { headers: { traceparent: PARENT, tracestate: 'a=1' } }))
    await net.advance(100)
    expect(seen).toEqual([['traceparent']])
  })
})

describe('baggage', () => {
  const baggage = (): unknown =>
    propagation
      .getActiveBaggage()
      ?.getAllEntries()
      .map(([key, { value }]) => `${key}=${value}`)
  const withBaggage = (entries: Readonly<Record<string, string>>): Context => {
    const values = Object.entries(entries).map(([key, value]) => [key, { value }])
    return propagation.setBaggage(ROOT_CONTEXT, propagation.createBaggage(Object.fromEntries(values)))
  }

  it('is propagated with calls and events, even through a service without a tracer', async () => {
    const first = await chain([tracer, undefined, tracer], baggage)
    const received: unknown[] = []
    await net.run(first.subscribe('orders.placed', () => received.push(baggage())))
    const given = withBaggage({ tenant: 'Amélie', plan: 'a b' })
    expect(await context.with(given, () => net.run(first.callCb('s0', 'run', [])))).toEqual([
      'tenant=Amélie',
      'plan=a b',
    ])
    await context.with(given, () => net.run(first.publish('orders.placed', 1)))
    await net.advance(10)
    expect(received).toEqual([['tenant=Amélie', 'plan=a b']])
  })

  it('is propagated as the handler has changed or removed it', async () => {
    const [node, last] = [await net.node({ name: 'a', tracer }), await net.node({ name: 'b', tracer })]
    await net.run(last.provide('last', { run: baggage }))
    const call = (): Promise<unknown> => node.callCb('last', 'run', [])
    const changed = (): Promise<unknown> => context.with(withBaggage({ tenant: 'b' }), call)
    const without = (): Promise<unknown> => context.with(propagation.deleteBaggage(context.active()), call)
    await net.run(node.provide('first', { call, changed, without }))
    await net.settled()
    const answers: unknown[] = []
    for (const method of ['call', 'changed', 'without'])
      answers.push(await context.with(withBaggage({ tenant: 'a' }), () => net.run(node.callCb('first', method, []))))
    expect(answers).toEqual([['tenant=a'], ['tenant=b'], undefined])
  })

  it('is truncated to whole entries or dropped if it is too large, without failing the call', async () => {
    const first = await chain([tracer], baggage)
    const many = Object.fromEntries(Array.from({ length: 64 }, (_, at) => [`k${at}`, 'x'.repeat(120)]))
    const answer = (given: Context): Promise<unknown> =>
      context.with(given, () => net.run(first.callCb('s0', 'run', [])))
    expect(await answer(withBaggage(many))).toHaveLength(64)
    const kept = (await answer(withBaggage({ ...many, last: 'x'.repeat(4_000) }))) as string[]
    expect(kept).toHaveLength(64)
    const headers = { large: 'x'.repeat(16_000) }
    const full = context.with(withBaggage(many), () => net.run(first.callCb('s0', 'run', [], { headers })))
    expect(await full).toBeUndefined()
  })

  it('is omitted if the propagator throws, while the call keeps its trace', async () => {
    const first = await chain([tracer, tracer], () => currentCall()?.headers)
    propagation.disable()
    propagation.setGlobalPropagator({
      inject: () => {
        throw new Error('no tenant')
      },
      extract: (given) => given,
      fields: () => [],
    })
    const headers = await context.with(withBaggage({ tenant: 'a' }), () => net.run(first.callCb('s0', 'run', [])))
    expect(headers).toHaveProperty('traceparent')
    expect(headers).not.toHaveProperty('baggage')
  })

  it('is not overwritten if the user sets the header explicitly', async () => {
    const first = await chain([tracer], baggage)
    const headers = { baggage: 'tenant=own' }
    const call = (): Promise<unknown> => net.run(first.callCb('s0', 'run', [], { headers }))
    expect(await context.with(withBaggage({ tenant: 'a' }), call)).toEqual(['tenant=own'])
  })
})
