/**
 * Keeps an alarm that is set again while its handler runs. The saved time identifies an alarm, so the rule holds across
 * nodes. It applies only to a change that alters nothing but that alarm. Any other change has recorded its work in the
 * state, and decides itself whether work is left: to keep the alarm after `{ isMailed: true }` would send a second mail.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { isDeepStrictEqual } from 'node:util'
import { isPlainObject } from '../../base/value-kinds.ts'
import type { NodeClock } from '../../index.ts'
import type { AlarmId } from '../stores/store.ts'
import { alarmsOf, keepAlarms, runChange } from './alarms.ts'

/** A due alarm that is set again becomes this much earlier, so that its time differs while it keeps its age. */
const STEP_MS = 0.001

/** One call of an alarm's handler. */
export interface AlarmCall extends AlarmId {
  /** The table of the key. It is cleared when the handler ends, because work that it has started keeps its context. */
  table: object | undefined
  /** The time for which the handler was called, and the times that its own changes have left. */
  readonly times: Set<number | undefined>
}

/** Lets every `update` that a handler makes for its own key count as a change of that handler. */
export const currentAlarmCall: AsyncLocalStorage<AlarmCall> = new AsyncLocalStorage()

/** Every change of a stored state passes through this function. `call` is set if an alarm's handler makes the change. */
export function withAlarmRules<Before, State>(
  change: (before: Before) => State,
  clock: NodeClock,
  call: AlarmCall | undefined,
): (before: Before) => State {
  return (before) => {
    const result = runChange(change, before)
    if (!isPlainObject(result)) return result
    const state = withoutZeros(result, before, clock)
    return call === undefined ? state : keepNewerAlarm(state, before, call, clock.wallTime())
  }
}

/** Replaces each time 0 by a due time that differs from the alarm's previous time. Throws for an invalid time. */
function withoutZeros<State extends object>(result: State, before: unknown, clock: NodeClock): State {
  const times = alarmsOf(result)
  let state = keepAlarms(result, before)
  for (const name of Object.keys(times)) {
    if (times[name] !== 0) continue
    const previous = alarmsOf(before)[name] ?? Number.POSITIVE_INFINITY
    // A stored row can have the time 0, which the change may only have copied with the rest of the state.
    if (previous === 0) continue
    const now = Math.floor(clock.wallTime())
    state = withTime(state, name, previous <= now ? previous - STEP_MS : now)
  }
  return state
}

function keepNewerAlarm<State extends object>(state: State, before: unknown, call: AlarmCall, now: number): State {
  const { name, times } = call
  const [found, wanted] = [alarmsOf(before)[name], alarmsOf(state)[name]]
  const isSetAgain = found !== undefined && !times.has(found)
  if (!isSetAgain || !isDeepStrictEqual(withTime(state, name, found), withTime(before as object, name, found))) {
    times.add(wanted)
    return state
  }
  if (wanted !== undefined && wanted <= Math.max(found, now)) return state
  // The handler has made progress, so a due alarm gets the current time, and a busy key is not overdue.
  return withTime(state, name, Math.max(found, Math.floor(now)))
}

function withTime<State extends object>(state: State, name: string, time: number): State {
  return { ...state, $alarms: { ...alarmsOf(state), [name]: time } }
}
