/**
 * Exports the metrics of a node to an OpenTelemetry meter. Counters and gauges are read when the SDK collects. Each
 * histogram measurement is recorded immediately, because OpenTelemetry has no observable histogram.
 */

import type { Guard } from '../base/faults.ts'
import { type Attributes, BUCKET_BOUNDS, type DurationSink } from './histogram.ts'
import type { Instrument, NodeState, Reading } from './instruments.ts'

/** The options with which shoal creates an OpenTelemetry instrument. */
export interface InstrumentOptions {
  description?: string
  unit?: string
  advice?: { explicitBucketBoundaries?: number[] }
}

/** An instrument that is read by a callback. */
export interface ObservableLike {
  addCallback(callback: (result: { observe(value: number, attributes?: Attributes): void }) => void): void
}

type ReadAll = (result: { observe(observable: ObservableLike, value: number, attributes?: Attributes): void }) => void

/** The part of the `Meter` interface of `@opentelemetry/api` that shoal uses. */
export interface MeterLike {
  createHistogram(name: string, options?: InstrumentOptions): { record(value: number, attributes?: Attributes): void }
  createObservableCounter(name: string, options?: InstrumentOptions): ObservableLike
  createObservableGauge(name: string, options?: InstrumentOptions): ObservableLike
  addBatchObservableCallback(callback: ReadAll, observables: ObservableLike[]): void
  removeBatchObservableCallback(callback: ReadAll, observables: ObservableLike[]): void
}

/** Returns a meter that never throws. An instrument that cannot be created is left out. */
export function guardedMeter(meter: MeterLike, guard: Guard): MeterLike {
  const missing: ObservableLike = { addCallback() {} }
  return {
    createHistogram(name, options) {
      const histogram = guard(() => meter.createHistogram(name, options))
      return { record: (value, attributes) => guard(() => histogram?.record(value, attributes)) }
    },
    createObservableCounter: (...args) => guard(() => meter.createObservableCounter(...args)) ?? missing,
    createObservableGauge: (...args) => guard(() => meter.createObservableGauge(...args)) ?? missing,
    addBatchObservableCallback: (...args) => guard(() => meter.addBatchObservableCallback(...args)),
    removeBatchObservableCallback: (...args) => guard(() => meter.removeBatchObservableCallback(...args)),
  }
}

export interface MeterRegistration {
  /** The function that records measurements for each histogram, by histogram name. */
  readonly sinks: ReadonlyMap<string, DurationSink>
  /** Unregisters the instruments. The next collection still receives the final counters, and 0 for shoal's gauges. */
  readonly close: () => void
}

interface Reader {
  readonly observable: ObservableLike
  readonly instrument: Extract<Instrument, { kind: 'counter' | 'gauge' }>
  /** The series of the previous collection with the value 0, if the instrument has `endsAtZero`. */
  zeros: readonly Reading[]
}

interface Observed {
  readonly observable: ObservableLike
  readonly readings: readonly Reading[]
}

/**
 * Registers the instruments with the meter. Nodes of one process may share a meter, which keeps one value per attribute
 * set, so counters and gauges get the node name as an attribute.
 */
export function registerInstruments(
  meter: MeterLike,
  node: string,
  instruments: readonly Instrument[],
  state: () => NodeState,
): MeterRegistration {
  const sinks = new Map<string, DurationSink>()
  const readers: Reader[] = []
  for (const instrument of instruments) {
    const { name, kind, about: description, unit } = instrument
    const options = { description, ...(unit === undefined ? {} : { unit }) }
    if (kind === 'histogram') {
      const advice = { explicitBucketBoundaries: [...BUCKET_BOUNDS] }
      const histogram = meter.createHistogram(name, { ...options, advice })
      sinks.set(name, (seconds, attributes) => histogram.record(seconds, attributes))
    } else {
      const make = kind === 'counter' ? 'createObservableCounter' : 'createObservableGauge'
      readers.push({ observable: meter[make](name, options), instrument, zeros: [] })
    }
  }
  const read = (some: readonly Reader[]): Observed[] => {
    const now = state()
    return some.map((reader) => ({ observable: reader.observable, readings: collect(reader, now) }))
  }
  const observables = readers.map(({ observable }) => observable)
  const readAll: ReadAll = (result) => observeAll(result, node, read(readers))
  meter.addBatchObservableCallback(readAll, observables)
  const close = (): void => {
    meter.removeBatchObservableCallback(readAll, observables)
    const counters = read(readers.filter(({ instrument }) => instrument.kind === 'counter'))
    const gauges = readers.filter(({ zeros }) => zeros.length > 0)
    observeFinal(meter, node, [
      ...counters,
      ...gauges.map(({ observable, zeros }) => ({ observable, readings: zeros })),
    ])
  }
  return { sinks, close }
}

/** Returns the current readings, and a 0 for each series that has disappeared since the previous collection. */
function collect(reader: Reader, state: NodeState): readonly Reading[] {
  const readings = reader.instrument.read(state)
  if (reader.instrument.endsAtZero !== true) return readings
  const present = new Set(readings.map(({ attributes }) => JSON.stringify(attributes)))
  const ended = reader.zeros.filter(({ attributes }) => !present.has(JSON.stringify(attributes)))
  reader.zeros = readings.map(({ attributes }) => ({ value: 0, attributes }))
  return [...readings, ...ended]
}

function observeAll(result: Parameters<ReadAll>[0], node: string, observed: readonly Observed[]): void {
  for (const { observable, readings } of observed)
    for (const { value, attributes } of readings)
      result.observe(observable, value, { ...attributes, 'shoal.node': node })
}

/**
 * Reports the final values once. This is a separate function so that its closure does not retain the closed node if the
 * SDK never collects again.
 */
function observeFinal(meter: MeterLike, node: string, observed: readonly Observed[]): void {
  const observables = observed.map(({ observable }) => observable)
  const readLast: ReadAll = (result) => {
    observeAll(result, node, observed)
    // The removal is deferred, because the SDK is iterating over its callbacks.
    void Promise.resolve().then(() => meter.removeBatchObservableCallback(readLast, observables))
  }
  meter.addBatchObservableCallback(readLast, observables)
}
