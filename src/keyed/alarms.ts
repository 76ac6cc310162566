/** The alarms in a state. They are data, so every release saves the same times, whichever names it knows. */
import { invalidInput } from '../base/errors.js'
import { describe } from '../base/names.js'
import { isPlainObject } from './plain-data.js'

/** The names in the field `$alarms` of a state. */
export type AlarmName<State> = unknown extends State
  ? string
  : State extends { readonly $alarms?: infer Times }
    ? keyof NonNullable<Times> & string
    : never

/** The third argument of an alarm's handler. */
export interface AlarmContext<State> {
  /** Updates the key. If the key was deleted in the meantime, this saves nothing and resolves with `undefined`. */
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

/**
 * Returns a copy of `state` with the given alarms set, in ms since 1970. The time 0 means at once, and `undefined`
 * removes an alarm. The other alarms of `state` are kept. Throws INVALID_ARGUMENT.
 *
 * @example
 * ```ts
 * await lots.update(id, (lot = NEW_LOT) => withAlarms(lot, { close: undefined, mail: 0 }))
 * ```
 */
export function withAlarms<State extends { readonly $alarms?: object | undefined }>(
  state: State,
  times: { readonly [Name in AlarmName<State>]?: number | undefined },
): State {
  if (!isPlainObject(state))
    throw invalidInput(`only a plain object can have alarms, got ${describe(state)}; pass a state such as { items }`)
  checkedTimes(times)
  return { ...state, $alarms: checkedTimes({ ...alarmsOf(state), ...times }) }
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
    if (typeof time === 'number' && time >= 0 && time <= Number.MAX_SAFE_INTEGER) continue
    const remedy = 'use ms since 1970, 0 for at once, or undefined to remove the alarm'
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
  return $alarms !== undefined && omitsAlarms(state) ? { ...state, $alarms } : state
}
