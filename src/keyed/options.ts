/** The options of `keyedState`, and their defaults. */
import { callable, checkOptions, checkValue, integer, msAboveZero, type Rules, waitLimit } from '../base/options.js'

/** The row of one key in your database. */
export interface Stored<State> {
  /** Plain objects, arrays and primitive values. It can be `null`, but not `undefined`. */
  readonly state: State
  /** An integer. The first save of a key has version 1, and each later save adds 1. */
  readonly version: number
}

type Awaitable<Value> = Value | PromiseLike<Value>

/** The options of `keyedState`. `load` and `save` run outside the async context of any call. */
export interface KeyedStateOptions<State, Key extends string | number = string> {
  /** Reads the row of a key from the primary database. Returns `undefined` or `null` if there is no row. */
  readonly load: (key: Key) => Awaitable<Stored<State> | undefined | null>
  /**
   * Atomically stores `next` if the row still has the version of `previous`. Without `previous`, it stores `next` only
   * if there is no row. Returns 1 or `true` if it has stored the row, and 0 or `false` after a conflict. It must not
   * retry. The type allows `null` only because `rowCount` of pg does, and that value fails the update.
   */
  readonly save: (
    key: Key,
    next: Stored<State>,
    previous: Stored<State> | undefined,
  ) => Awaitable<number | bigint | boolean | null>
  /** How stale the result of `get` may be, and how often watched keys are reloaded, in ms. Default 2,000. */
  readonly maxAge?: number | undefined
  /** How many keys without requests and feeds stay in memory. Default 10,000. */
  readonly maxKeys?: number | undefined
  /** How many unfinished updates one key may have. Default 1,000. */
  readonly maxQueued?: number | undefined
  /** The time limit of a load, of a save, and of an update's wait for its save to begin, in ms. Default 5,000. */
  readonly timeout?: number | undefined
}

export interface Limits {
  readonly maxAge: number
  readonly maxKeys: number
  readonly maxQueued: number
  readonly timeout: number
}

const RULES: Rules<KeyedStateOptions<unknown>> = {
  load: callable,
  save: callable,
  maxAge: waitLimit,
  maxKeys: integer(0),
  maxQueued: integer(1),
  timeout: msAboveZero(),
}

/** Checks all options, and returns the limits among them. Throws INVALID_ARGUMENT. */
export function resolveLimits<State, Key extends string | number>(options: KeyedStateOptions<State, Key>): Limits {
  // A class with the methods `load` and `save` has fields of its own, such as a connection pool.
  const isInstance = typeof options?.load === 'function' && Object.getPrototypeOf(options) !== Object.prototype
  const known = (): object => Object.fromEntries(Object.keys(RULES).map((name) => [name, Reflect.get(options, name)]))
  checkOptions('keyedState', isInstance ? known() : options, RULES)
  for (const required of ['load', 'save'] as const) checkValue(required, options[required], callable)
  const { maxAge = 2_000, maxKeys = 10_000, maxQueued = 1_000, timeout = 5_000 } = options
  return { maxAge, maxKeys, maxQueued, timeout }
}
