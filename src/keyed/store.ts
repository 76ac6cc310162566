/** Runs the user's `load` and `save` with a time limit, and checks what they return. */
import { inIsolatedContext } from '../base/async-context.js'
import { invalidInput } from '../base/errors.js'
import { LightSignal } from '../base/light-signal.js'
import { describe } from '../base/names.js'
import type { NodeClock } from '../index.js'
import { closedError, keyFailure } from './errors.js'
import type { KeyedStateOptions, Stored } from './options.js'
import { frozenCopy } from './plain-data.js'

/** After `failed` and `invalid`, the row may have been stored, or may still be stored later. */
export type SaveOutcome =
  | { readonly type: 'saved' }
  | { readonly type: 'conflict' }
  | { readonly type: 'failed' | 'invalid'; readonly error: Error }

export class Store<State, Key extends string | number> {
  readonly counts: Record<'loads' | 'saves' | 'conflicts', number> = { loads: 0, saves: 0, conflicts: 0 }
  readonly #queries: KeyedStateOptions<State, Key>
  readonly #service: string
  readonly #clock: NodeClock
  readonly #timeoutMs: number

  constructor(queries: KeyedStateOptions<State, Key>, service: string, clock: NodeClock, timeoutMs: number) {
    this.#queries = queries
    this.#service = service
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /** Rejects with UNAVAILABLE if the query fails, and with INVALID_ARGUMENT if its result is not a row. */
  async load(key: Key): Promise<Stored<State> | undefined> {
    this.counts.loads++
    const row = await this.#run(() => this.#queries.load(key)).catch((cause: unknown) => {
      throw keyFailure(this.#service, 'UNAVAILABLE', 'could not be loaded', cause)
    })
    if (row === undefined || row === null) return undefined
    const { state, version } = row
    if (state === undefined)
      throw invalidInput(
        `load returned ${describe(row)} without 'state'; return one row as { state, version }, or undefined`,
      )
    if (!Number.isSafeInteger(version)) {
      const isConvertible = typeof version === 'string' || typeof version === 'bigint'
      const remedy = isConvertible ? 'convert it with Number(row.version)' : 'return the version that save has stored'
      throw invalidInput(
        `load must return a version that is an integer of type number, got ${describe(version)}; ${remedy}`,
      )
    }
    return Object.freeze({ state: frozenCopy(state), version })
  }

  /** Never rejects. */
  async save(key: Key, next: Stored<State>, previous: Stored<State> | undefined): Promise<SaveOutcome> {
    this.counts.saves++
    try {
      return this.#outcomeOf(await this.#run(() => this.#queries.save(key, next, previous)))
    } catch (cause) {
      return { type: 'failed', error: this.#doubt(cause) }
    }
  }

  #outcomeOf(result: unknown): SaveOutcome {
    if (result === 1 || result === 1n || result === true) return { type: 'saved' }
    if (result === 0 || result === 0n || result === false) {
      this.counts.conflicts++
      return { type: 'conflict' }
    }
    const remedy = 'return 1 or true if the row was stored, and 0 or false after a conflict'
    return { type: 'invalid', error: this.#doubt(invalidInput(`save returned ${describe(result)}; ${remedy}`)) }
  }

  #doubt(cause: unknown): Error {
    return keyFailure(this.#service, 'CONNECTION_LOST', 'may or may not have been saved', cause)
  }

  /** A query serves many calls, so it must not inherit the deadline or the transaction of one of them. */
  #run<Result>(query: () => Result | PromiseLike<Result>): Promise<Result> {
    const timer = new LightSignal()
    return new Promise<Result>((resolve, reject) => {
      void this.#clock.sleep(this.#timeoutMs, { signal: timer.asAbortSignal() }).then((hasElapsed) => {
        if (hasElapsed) reject(new Error(`the query did not finish within the timeout of ${this.#timeoutMs} ms`))
        else if (!timer.aborted) reject(closedError())
      })
      inIsolatedContext(async () => query()).then(resolve, reject)
    }).finally(() => timer.abort())
  }
}
