/** Recognizes Temporal values, and finds their classes. */

const KINDS = [
  'Duration',
  'Instant',
  'PlainDate',
  'PlainDateTime',
  'PlainMonthDay',
  'PlainTime',
  'PlainYearMonth',
  'ZonedDateTime',
] as const

/** The `Symbol.toStringTag` of a Temporal class. */
export type TemporalName = `Temporal.${(typeof KINDS)[number]}`

interface TemporalClass {
  readonly prototype: object
  from(item: unknown, options?: object): object
}

const KINDS_BY_NAME: ReadonlyMap<unknown, string> = new Map(KINDS.map((kind) => [`Temporal.${kind}`, kind]))

/**
 * Returns a name such as `Temporal.Instant`, even for a value of a subclass, a polyfill or another realm. Returns
 * `undefined` for other objects, and for a subclass that overrides `toJSON`, whose result `from` may not understand.
 */
export function temporalName(value: object): TemporalName | undefined {
  const name: unknown = Reflect.get(value, Symbol.toStringTag)
  return KINDS_BY_NAME.has(name) && !overridesToJson(value) ? (name as TemporalName) : undefined
}

function overridesToJson(value: object | null): boolean {
  if (value === null || Object.hasOwn(value, Symbol.toStringTag)) return false
  return Object.hasOwn(value, 'toJSON') || overridesToJson(Object.getPrototypeOf(value))
}

/**
 * Returns the global class of this name, if there is one. Node.js can be built without Temporal, and a program can
 * install a polyfill after it has imported shoal, so the class is looked up each time.
 */
export function temporalClass(name: unknown): TemporalClass | undefined {
  const kind = KINDS_BY_NAME.get(name)
  return kind === undefined ? undefined : Reflect.get(globalThis, 'Temporal')?.[kind]
}
