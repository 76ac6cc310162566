/** Estimates which callers make the recent calls of an overloaded service. Callers choose their names, so it is bounded. */

const CALLERS_MAX = 32
/** The counts are halved whenever this many calls have arrived, so that recent calls count most. */
const HALF_LIFE_CALLS = 1_000

export class CallerShares {
  /** The entry '' stands for the callers that found no room. */
  readonly #callers = new Map<string, { calls: number; wasRefused: boolean }>()
  #calls = 0
  /** The calls since the last refusal. */
  acceptedCalls = 0

  add(caller: string, isRefused: boolean): void {
    const name = this.#callers.has(caller) || this.#callers.size < CALLERS_MAX ? caller : ''
    const entry = this.#callers.get(name) ?? { calls: 0, wasRefused: false }
    this.#callers.set(name, entry)
    entry.calls++
    entry.wasRefused ||= isRefused
    this.acceptedCalls = isRefused ? 0 : this.acceptedCalls + 1
    if (++this.#calls % HALF_LIFE_CALLS > 0) return
    for (const [key, each] of this.#callers) {
      each.calls /= 2
      if (each.calls < 0.1) this.#callers.delete(key)
    }
  }

  list(): { caller: string; share: number; wasRefused: boolean }[] {
    const total = [...this.#callers.values()].reduce((sum, { calls }) => sum + calls, 0)
    return Array.from(this.#callers, ([caller, { calls, wasRefused }]) => ({
      caller,
      share: calls / total,
      wasRefused,
    }))
  }
}
