/** The interface of a store. A store only moves text, because shoal writes and parses the JSON. */
import { invalidInput } from '../../base/errors.ts'

export type Awaitable<Value> = Value | PromiseLike<Value>

/** The row of one key in a {@link KeyedStore}. The store returns these fields as they were saved. */
export interface KeyedRow {
  /** The state as JSON text, or `null` if the key was deleted. */
  readonly json: string | null
  /** The first save of a key has version 1, and each later save adds 1. */
  readonly version: number
  /** The number of migrations that the state has passed. */
  readonly shape: number
}

/** A row with the two fields that `due` and `purge` need. `load` need not return them. */
export interface SavedRow extends KeyedRow {
  /** The earliest alarm, or when a deleted row may be purged, in whole ms since 1970. `null` means never. */
  readonly dueAt: number | null
  /** All alarms as JSON text, or `null` if there are none. */
  readonly alarms: string | null
}

/** A row that has a due alarm. */
export interface DueRow extends Pick<SavedRow, 'alarms'> {
  /** The key, as it was saved. */
  readonly key: string
  /** The time of the earliest alarm, as it was saved. */
  readonly dueAt: number
}

/**
 * The rows of one kind of state. A key has up to 1,024 bytes of UTF-8, and must be compared exactly. Test a store of
 * your own with `checkStore`.
 */
export interface KeyedStore {
  /** Reads a row from the primary database. Returns `undefined` or `null` if there is no row. */
  load(key: string): Awaitable<KeyedRow | undefined | null>
  /**
   * Atomically stores `next` if the row still has the version of `previous`, or without `previous`, if there is no row.
   * Returns 1 or `true` if it has stored the row, and 0 or `false` after a conflict. It must not retry.
   */
  save(key: string, next: SavedRow, previous: KeyedRow | undefined): Awaitable<number | bigint | boolean | null>
  /**
   * Lists up to `limit` rows that are not deleted and have `dueAt <= now`, ordered by `dueAt` and key. The list begins
   * behind `after`, which is the last element of the previous list. Only alarms need this method.
   */
  due?(now: number, limit: number, after: Pick<DueRow, 'key' | 'dueAt'> | undefined): Awaitable<readonly DueRow[]>
  /**
   * Removes some or all deleted rows with `dueAt <= now`, and returns their number. In a store with this method, `save`
   * must also report a conflict if `previous` is a deleted row and the stored row is not.
   */
  purge?(now: number): Awaitable<number>
}

/** One alarm of one key. */
export interface AlarmId {
  readonly key: string
  readonly name: string
}

/** A call of an alarm's handler that is about to begin. */
export interface Attempt extends AlarmId {
  /** The number of unfinished attempts whose delay the node has waited for. */
  readonly waitedFor: number
}

/** The consecutive attempts of an alarm that have begun and have not finished. */
export interface AttemptRecord extends AlarmId {
  readonly count: number
  /** When the latest attempt began, in ms since 1970. */
  readonly startedAt: number
}

/** The records of attempts. With `trackAttempts: true`, these methods are part of the store. */
export interface AttemptStore {
  /**
   * Removes the records of `ended`, and records each attempt of `begun` by adding 1 to its count and setting `startedAt`
   * to `now`. A record whose count is above `waitedFor` stays unchanged, and is returned. No alarm is listed twice.
   */
  recordAttempts(begun: readonly Attempt[], ended: readonly AlarmId[], now: number): Awaitable<readonly AttemptRecord[]>
  /** Removes the records with `startedAt < before`. */
  purgeAttempts(before: number): Awaitable<void>
}

export const KEY_BYTES_MAX = 1_024

/** Identifies an alarm in a map. No key contains a NUL character. */
export function idOf({ key, name }: AlarmId): string {
  return `${key}\0${name}`
}

/** The symbol is registered, because a program that uses both `import` and `require` has two copies of this module. */
const ATTEMPTS = Symbol.for('shoal.attempts')

/**
 * Gives a store its records of attempts. By default they belong to its `due`. A wrapper that changes keys must replace
 * that method, so the records never bypass such a wrapper.
 */
export function addAttempts(
  store: Required<KeyedStore>,
  attempts: AttemptStore,
  trackAttempts: boolean | undefined,
): void {
  if (trackAttempts === undefined) Object.defineProperty(store.due, ATTEMPTS, { value: attempts })
  else if (trackAttempts) Object.assign(store, attempts)
}

export function attemptsOf(store: KeyedStore): AttemptStore | undefined {
  if ('recordAttempts' in store && 'purgeAttempts' in store) return store as KeyedStore & AttemptStore
  return Object(store.due)[ATTEMPTS]
}

/** Throws INVALID_ARGUMENT if a store has left out a field, or has changed its type. */
export function checkedRow({ json, version, shape }: KeyedRow): KeyedRow {
  if (json !== null && typeof json !== 'string') throw wrongField('json', json, 'the saved text, or null')
  if (!Number.isSafeInteger(version)) throw wrongField('version', version, 'an integer of type number')
  if (!Number.isSafeInteger(shape) || shape < 0) throw wrongField('shape', shape, 'an integer of at least 0')
  return { json, version, shape }
}

/** Like `checkedRow`, for the result of `due`. */
export function checkedDueRows(rows: readonly DueRow[] | undefined): DueRow[] {
  if (!Array.isArray(rows)) throw invalidInput("the store's due must return an array of { key, dueAt, alarms }")
  return rows.map(({ key, dueAt, alarms }) => {
    if (typeof key !== 'string') throw wrongField('key', key, 'a string')
    if (!Number.isFinite(dueAt)) throw wrongField('dueAt', dueAt, 'a number')
    if (typeof alarms !== 'string') throw wrongField('alarms', alarms, 'the saved text, and omit deleted rows')
    return { key, dueAt, alarms }
  })
}

/** The value can be personal data, so the error names only its type. */
function wrongField(name: string, value: unknown, wanted: string): Error {
  return invalidInput(`the store returned a row with an invalid '${name}' of type ${typeof value}; return ${wanted}`)
}
