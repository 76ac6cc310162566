/** Temporal values for tests. The package exports the built-in classes, and supplies their types. */
import * as fc from 'fast-check'
import { Temporal } from 'temporal-polyfill'

/** The text of one value of each class, as its `toJSON` writes it. */
export const TEMPORAL_TEXTS = {
  Duration: 'P1DT2H0.5S',
  Instant: '2030-01-02T03:04:05.000000006Z',
  PlainDate: '2030-01-31',
  PlainDateTime: '2030-01-31T10:30:00',
  PlainMonthDay: '02-29',
  PlainTime: '10:30:00',
  PlainYearMonth: '2030-01',
  ZonedDateTime: '2030-10-27T02:30:00+01:00[Europe/Berlin]',
} as const

export type TemporalKind = keyof typeof TEMPORAL_TEXTS
export const TEMPORAL_KINDS = Object.keys(TEMPORAL_TEXTS) as TemporalKind[]

const DURATION_FIELDS = ['years', 'days', 'hours', 'seconds', 'milliseconds', 'microseconds', 'nanoseconds'] as const

/** A description to compare, because a deep comparison cannot see inside a Temporal value. */
export function describeTemporal(value: unknown): string {
  const isBuiltIn = TEMPORAL_KINDS.some((kind) => Object.getPrototypeOf(value) === Temporal[kind].prototype)
  if (!isBuiltIn) return `not a built-in Temporal value: ${JSON.stringify(value)}`
  const fields = value instanceof Temporal.Duration ? DURATION_FIELDS.map((field) => value[field]) : []
  return [Object(value).constructor.name, String(value), ...fields].join(' ')
}

const zoned = fc
  .tuple(
    fc.bigInt(-(2n ** 62n), 2n ** 62n),
    fc.constantFrom('UTC', 'Europe/Berlin', 'Africa/Monrovia', '+05:45'),
    fc.constantFrom('iso8601', 'iso8601', 'hebrew'),
  )
  .map(([nanoseconds, zone, calendar]) => new Temporal.ZonedDateTime(nanoseconds, zone, calendar))
const parts = fc.constantFrom<(time: Temporal.ZonedDateTime) => object>(
  (time) => time,
  (time) => time.toInstant(),
  (time) => time.toPlainDateTime(),
  (time) => time.toPlainDate(),
  (time) => time.toPlainTime(),
  (time) => time.toPlainDate().toPlainYearMonth(),
  (time) => time.toPlainDate().toPlainMonthDay(),
)
const duration = fc
  .tuple(fc.dictionary(fc.constantFrom(...DURATION_FIELDS), fc.nat(2_000), { minKeys: 1 }), fc.boolean())
  .map(([fields, isNegative]) => Temporal.Duration.from(fields)[isNegative ? 'negated' : 'abs']())

export const temporalValue: fc.Arbitrary<object> = fc.oneof(
  { weight: 3, arbitrary: fc.tuple(zoned, parts).map(([time, partOf]) => partOf(time)) },
  { weight: 1, arbitrary: duration },
)
