/** The alarms in a state. They are data, so every release saves the same times, whichever names it knows. */
import { isDeepStrictEqual } from 'node:util'
import { invalidInput } from '../../base/errors.ts'
import { describe } from '../../base/names.ts'
import { isPlainObject } from '../../base/value-kinds.ts'

/** The names in the field `$alarms` of a state. */
export type AlarmName<State> = unknown extends State
  ? string
  : State extends { readonly $alarms?: infer Times }
    ? keyof NonNullable<Times> & string
    : never

/** The third argument of an alarm's handler. */
export interface AlarmContext<State> {
  /**
   * Updates the key. If the key was deleted in the meantime, this saves nothing and resolves with `undefined`. If another
   * update has set this alarm in the meantime, a change that only removes or postpones the alarm keeps it.
   */
  readonly update: (change: (state: State) => State) => Promise<State | undefined>
  /** Whether this alarm is due in a state. Other updates can move the alarm, so call this inside a change. */
  readonly isDue: (state: State) => boolean
  /** Aborted after 30 s, and when the node closes. */
  readonly signal: AbortSignal
}

/** Does the work of a due alarm, and then removes or moves that alarm with an update. */
// biome-ignore lint/suspicious/noExplicitAny: with `unknown`, `(id) => carts.delete(id)` makes the type of `carts` circular
export type AlarmHandler<State> = (key: string, state: State, context: AlarmContext<State>) => any

export type AlarmTimes = Readonly<Record<string, number>>

/** This time is in 1973. An earlier time is a duration or counts seconds, and would make its alarm due at once. */
const TIME_MIN = 1e11

/**
 * If `withAlarms` gets a new object, this hidden property of `$alarms` has the edits for the key's earlier alarms. The
 * symbol is registered, because a program that uses both `import` and `require` has two copies of this module.
 */
const EDITS = Symbol.for('shoal.alarm-edits')

/** The arguments and results of the calls of `withAlarms` in the change that is running. */
let editedStates: object[] | undefined

/**
 * Returns a copy of `state` with the given alarms set, in ms since 1970. The time 0 means at once, and is saved as a time
 * that is due. `undefined` removes an alarm. The key's other alarms are kept, even if `state` is a new object without
 * `$alarms`. Call this last in a change, after any schema or deep copy. Throws INVALID_ARGUMENT.
 *
 * @example
 * ```ts
 * await lots.update(id, (lot = NEW_LOT) => withAlarms(lot, { close: undefined, mail: 0 }))
 * ```
 */
export function withAlarms<State extends object>(
  state: State,
  times: { readonly [Name in '$alarms' extends keyof State ? AlarmName<State> : string]?: number | undefined },
): State {
  if (!isPlainObject(state))
    throw invalidInput(`only a plain object can have alarms, got ${describe(state)}; pass a state such as { items }`)
  checkedTimes(times)
  const $alarms = checkedTimes({ ...alarmsOf(state), ...times })
  const edits = editsOf(state)
  if (edits !== undefined) Object.defineProperty($alarms, EDITS, { value: { ...edits, ...times } })
  const result = { ...state, $alarms }
  editedStates?.push(state, result)
  return result
}

/** Runs a change. Throws INVALID_ARGUMENT if it returns a copy of the result of `withAlarms` that has lost alarms. */
export function runChange<Before, State>(change: (before: Before) => State, before: Before): State {
  const states: object[] = []
  editedStates = states
  try {
    const result = change(before)
    const edited = states.at(-1)
    // A change may prepare a state with alarms, and then return an earlier state instead.
    if (edited === undefined || !isPlainObject(result) || Object.is(result, before) || states.includes(result))
      return result
    if (!isCopyWithoutEdits(result, edited) || hasSameAlarms(result, edited, before)) return result
    throw invalidInput(
      'a change returned a copy of the result of withAlarms that has lost alarms; call withAlarms last, after any schema or deep copy',
    )
  } finally {
    editedStates = undefined
  }
}

/**
 * A result with another value in a field is not a copy, but a state that the change has chosen instead. Equal `$alarms`
 * still show a copy, whose other fields a schema may have transformed.
 */
function isCopyWithoutEdits(result: Record<string, unknown>, edited: object): boolean {
  const hasLostEdits = omitsAlarms(result) || (editsOf(edited) !== undefined && editsOf(result) === undefined)
  const isCopied = ([name, value]: [string, unknown]): boolean =>
    name === '$alarms' || !(name in result) || isDeepStrictEqual(value, result[name])
  const hasEqualAlarms = (): boolean => isDeepStrictEqual(result['$alarms'], Object(edited).$alarms)
  return hasLostEdits && (hasEqualAlarms() || Object.entries(edited).every(isCopied))
}

function hasSameAlarms(a: object, b: object, before: unknown): boolean {
  return isDeepStrictEqual(alarmsOf(keepAlarms(a, before)), alarmsOf(keepAlarms(b, before)))
}

/** Returns the alarms that are set in a state. Throws INVALID_ARGUMENT. */
export function alarmsOf(state: unknown): AlarmTimes {
  const times = isPlainObject(state) ? state['$alarms'] : undefined
  return times === undefined || times === null ? {} : checkedTimes(times)
}

/** Leaves out the alarms that are not set. Throws INVALID_ARGUMENT. */
export function checkedTimes(times: unknown): AlarmTimes {
  if (!isPlainObject(times))
    throw invalidInput(`alarms must be an object of names and times, such as { mail: 0 }, got ${describe(times)}`)
  const entries = Object.entries(times).filter(([, time]) => time !== undefined && time !== null)
  for (const [name, time] of entries) {
    if (time === 0 || (typeof time === 'number' && time >= TIME_MIN && time <= Number.MAX_SAFE_INTEGER)) continue
    const remedy =
      'use ms since 1970, as in node.clock.wallTime() + delay, 0 for at once, or undefined to remove the alarm'
    throw invalidInput(`the time of the alarm ${describe(name)} is ${describe(time)}; ${remedy}`)
  }
  return Object.fromEntries(entries) as AlarmTimes
}

export function isAlarmDue(state: unknown, name: string, wallTime: number): boolean {
  return (alarmsOf(state)[name] ?? Number.POSITIVE_INFINITY) <= wallTime
}

export function omitsAlarms(state: unknown): boolean {
  return isPlainObject(state) && !('$alarms' in state)
}

/** Gives the earlier alarms to an object that omits `$alarms`, so that a forgotten field cancels no work. */
export function keepAlarms<State>(state: State, before: unknown): State {
  const $alarms = isPlainObject(before) ? before['$alarms'] : undefined
  const edits = editsOf(state)
  if ($alarms === undefined || edits === undefined) return state
  return { ...state, $alarms: checkedTimes({ ...alarmsOf(before), ...edits, ...alarmsOf(state) }) }
}

/** Returns how a state changes the earlier alarms of its key, or undefined if the state replaces those alarms. */
function editsOf(state: unknown): object | undefined {
  return omitsAlarms(state) ? {} : Object(state).$alarms?.[EDITS]
}
