/** Keeps a failing tracer, sampler or span processor from affecting calls and events. */
import type { Guard } from '../base/faults.ts'
import type { SpanLike, TracerLike } from './spans.ts'

const NO_IDS = { traceId: '', spanId: '', traceFlags: 0 }

/** Returns a tracer that never throws. If the given tracer fails, the work runs without a span. */
export function guardedTracer(tracer: TracerLike, guard: Guard): TracerLike {
  const guardedSpan = (span: SpanLike | undefined): SpanLike => ({
    spanContext: () => {
      const ids = guard(() => span?.spanContext())
      return typeof ids?.traceFlags === 'number' ? ids : NO_IDS
    },
    setAttributes: (attributes) => guard(() => span?.setAttributes(attributes)),
    setStatus: (status) => guard(() => span?.setStatus(status)),
    updateName: (name) => guard(() => span?.updateName?.(name)),
    isRecording: () => span !== undefined && guard(() => span.isRecording?.()) !== false,
    end: () => guard(() => span?.end()),
  })
  return {
    startSpan: (name, options, context) => guardedSpan(guard(() => tracer.startSpan(name, options, context))),
    startActiveSpan: (name, options, context, work) => {
      // The work runs exactly once, however often the tracer calls it. The work itself never throws.
      let done: { readonly result: ReturnType<typeof work> } | undefined
      const runOnce = (span?: SpanLike): NonNullable<typeof done> => (done ??= { result: work(guardedSpan(span)) })
      guard(() => tracer.startActiveSpan(name, options, context, runOnce))
      return runOnce().result
    },
  }
}
