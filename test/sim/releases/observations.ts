/** What a program observes in one run. Each observation has the same ID on every build. */
import type { SchemaName } from './program.ts'

/** The outcome of an operation for its caller, or one run of a handler. */
export interface Observation {
  /** The index of the activity that caused it. */
  readonly activity: number
  /** Who observed it, such as `caller` or `subscriber-1`. Latencies are compared for each activity and observer. */
  readonly observer: string
  /** Set if the operation failed with an error that the program did not provoke. */
  readonly failure?: { readonly code: string; readonly message: string }
  /** The result, the provoked error, or the data that a handler received. */
  readonly result?: string
  /** The time since the operation started. It is absent if a random backoff decides it. */
  readonly latencyMs?: number
  /** How a call or an event reached its handler. An adopted event comes from another node than its publisher. */
  readonly route?: 'local' | 'remote' | 'adopted'
  /** The headers that a handler saw. */
  readonly headers?: Readonly<Record<string, string>>
  /** The tenant that a handler read from the program's `AsyncLocalStorage`. */
  readonly context?: string | undefined
}

export class Observations {
  readonly byId: Map<string, Observation> = new Map()
  /** The IDs of handlers that ran again, although the program gave no reason for that. */
  readonly duplicates: Set<string> = new Set()
  /** How often each schema ran the program's functions. Virtual time does not show this CPU time. */
  readonly schemaCallbacks: Map<SchemaName, number> = new Map()
  /** Errors that would have ended the program, such as an unhandled rejection or a node that does not start. */
  readonly crashes: string[] = []

  /** Keeps the first observation of each ID. */
  add(operationId: string, observation: Observation, mayRepeat = false): void {
    const id = `${operationId} at ${observation.observer}`
    if (!this.byId.has(id)) this.byId.set(id, observation)
    else if (!mayRepeat) this.duplicates.add(id)
  }
}
