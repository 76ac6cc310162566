/** Estimates which callers make the recent calls of an overloaded service. Callers choose their names, so it is bounded. */

const CALLERS_MAX = 32
/** The counts are halved whenever this many calls have arrived, so that recent calls count most. */
const HALF_LIFE_CALLS = 1_000

interface Entry {
  calls: number
  wasRefused: boolean
}

export class CallerShares {
  /** The entry '' stands for unknown callers, and for those that have lost their entry. */
  readonly #callers = new Map<string, Entry>()
  #calls = 0
  /** The calls since the last refusal. */
  acceptedCalls = 0

  add(caller: string, isRefused: boolean): void {
    const entry = this.#entryOf(caller)
    entry.calls++
    entry.wasRefused ||= isRefused
    this.acceptedCalls = isRefused ? 0 : this.acceptedCalls + 1
    if (++this.#calls % HALF_LIFE_CALLS === 0) for (const each of this.#callers.values()) each.calls /= 2
  }

  #entryOf(caller: string): Entry {
    const known = this.#callers.get(caller)
    if (known !== undefined) return known
    if (caller !== '' && this.#callers.size >= CALLERS_MAX) {
      const named = [...this.#callers].filter(([name]) => name !== '')
      const [name, smallest] = named.reduce((a, b) => (b[1].calls < a[1].calls ? b : a))
      const others = this.#entryOf('')
      others.calls += smallest.calls
      others.wasRefused ||= smallest.wasRefused
      this.#callers.delete(name)
    }
    return this.#callers.getOrInsert(caller, { calls: 0, wasRefused: false })
  }

  list(): { caller: string; share: number; wasRefused: boolean }[] {
    const total = this.#callers.values().reduce((sum, { calls }) => sum + calls, 0)
    return Array.from(this.#callers, ([caller, { calls, wasRefused }]) => ({
      caller,
      share: calls / total,
      wasRefused,
    }))
  }
}
