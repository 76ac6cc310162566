/** Lets RPC and the node report the errors of handlers only once for each place in the source code. */

/** The most places that are remembered. Errors from further places are not reported. */
const PLACES_MAX = 100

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

  get isFull(): boolean {
    return this.#places.size >= PLACES_MAX
  }

  /** Returns false if the place is already known, or if the set is full. */
  tryAdd(place: string): boolean {
    return !this.isFull && this.#places.size < this.#places.add(place).size
  }
}
