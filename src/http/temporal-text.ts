/** The text forms of Temporal values in requests and in the OpenAPI document. */
import { tryOrUndefined } from '../base/errors.ts'
import { type TemporalName, temporalClass } from '../base/temporal.ts'

const YEAR = '([0-9]{4}|[+-][0-9]{6})'
const DAY = `${YEAR}-[0-9]{2}-[0-9]{2}`
const TIME = '[0-9]{2}:[0-9]{2}(:[0-5][0-9](\\.[0-9]{1,9})?)?'
const OFFSET = '(Z|[+-][0-9]{2}:[0-9]{2})'
const CALENDAR = '\\[u-ca=[a-z0-9-]+\\]'

/**
 * `from` also accepts a text with more parts than its class has, and drops them. It would turn a time with an offset
 * into a local time, and in a union it would take the text that is meant for another class.
 */
export const TEMPORAL_PATTERNS: Readonly<Record<TemporalName, string>> = {
  'Temporal.Instant': `^${DAY}T${TIME}${OFFSET}$`,
  'Temporal.ZonedDateTime': `^${DAY}T${TIME}${OFFSET}?\\[[A-Za-z0-9_/:+-]+\\](${CALENDAR})?$`,
  'Temporal.PlainDateTime': `^${DAY}T${TIME}(${CALENDAR})?$`,
  'Temporal.PlainDate': `^${DAY}(${CALENDAR})?$`,
  'Temporal.PlainTime': `^${TIME}$`,
  'Temporal.PlainYearMonth': `^(${YEAR}-[0-9]{2}|${DAY}${CALENDAR})$`,
  'Temporal.PlainMonthDay': `^((--)?[0-9]{2}-[0-9]{2}|${DAY}${CALENDAR})$`,
  'Temporal.Duration': '^[+-]?P[0-9.YMWDTHS]+$',
}

/** RFC 3339 allows `t` and `z` in lower case. */
const EXPRESSIONS = new Map(Object.entries(TEMPORAL_PATTERNS).map(([name, text]) => [name, new RegExp(text, 'i')]))

/** Returns `undefined` if `type` is not the name of a Temporal class, or if the text is not a value of that class. */
export function parseTemporal(type: string, text: string): unknown {
  return EXPRESSIONS.get(type)?.test(text) ? tryOrUndefined(() => temporalClass(type)?.from(text)) : undefined
}
