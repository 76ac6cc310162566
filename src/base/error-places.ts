/** Lets RPC and the node report the errors of handlers once an hour for each source location and error code. */

const PLACES_MAX = 100
/** One query function can fail for many reasons, but codes that never repeat must not flood the log. */
const CODES_PER_PLACE_MAX = 8
const REPEAT_MS = 3_600_000

/** An error of a handler that is neither a listed error, a refusal nor a cancellation. */
export interface UnexpectedError {
  readonly service: string
  readonly method: string
  /** Set only for an event handler. */
  readonly group: string | undefined
  readonly place: string
  readonly code: string
  /** The name and message of the error, and then those of its cause, each with the lines of its stack trace. */
  readonly traces: readonly { readonly text: string; readonly frames: readonly string[] }[]
  /** Whether `onFault` has received the error too. */
  readonly isFault: boolean
}

/** A bounded table of the places that have been reported. A place is forgotten `repeatMs` after its first report. */
export class ErrorPlaces {
  /** In the order of expiry. */
  readonly #places = new Map<string, { readonly expiresAt: number; readonly codes: Set<string> }>()
  readonly #now: () => number
  readonly #repeatMs: number

  constructor(now: () => number, repeatMs: number = REPEAT_MS) {
    this.#now = now
    this.#repeatMs = repeatMs
  }

  get isFull(): boolean {
    for (const [place, { expiresAt }] of this.#places) {
      if (expiresAt > this.#now()) break
      this.#places.delete(place)
    }
    return this.#places.size >= PLACES_MAX
  }

  /** Returns false if the code is already known for this place, or if the place or the table is full. */
  tryAdd(place: string, code = ''): boolean {
    if (this.isFull) return false
    const entry = this.#places.get(place) ?? { expiresAt: this.#now() + this.#repeatMs, codes: new Set<string>() }
    if (entry.codes.has(code) || entry.codes.size >= CODES_PER_PLACE_MAX) return false
    entry.codes.add(code)
    this.#places.set(place, entry)
    return true
  }
}
