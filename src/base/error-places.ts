/** Lets RPC and the node report the errors of handlers only once for each place in the source code. */

/** The most places that are remembered. A full set reports nothing for `FULL_MS`, and then starts again empty. */
const PLACES_MAX = 100
const FULL_MS = 3_600_000

/** An error of a handler that is neither a listed error, a refusal nor a cancellation. */
export interface UnexpectedError {
  readonly service: string
  readonly method: string
  readonly isEvent: boolean
  readonly place: string
  /** The name and message of the error, and then those of its cause, each with the lines of its stack trace. */
  readonly traces: readonly { readonly text: string; readonly frames: readonly string[] }[]
  /** Whether `onFault` has received the error too. */
  readonly isFault: boolean
}

/** A bounded set of the places that have been reported. */
export class ErrorPlaces {
  readonly #places = new Set<string>()
  readonly #now: () => number
  #addedAt = 0

  constructor(now: () => number) {
    this.#now = now
  }

  get isFull(): boolean {
    return this.#places.size >= PLACES_MAX && this.#now() - this.#addedAt < FULL_MS
  }

  /** Returns false if the place is already known, or if the set is full. */
  tryAdd(place: string): boolean {
    if (this.isFull || this.#places.has(place)) return false
    if (this.#places.size >= PLACES_MAX) this.#places.clear()
    this.#places.add(place)
    this.#addedAt = this.#now()
    return true
  }
}
