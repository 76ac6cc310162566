/**
 * Remembers what `toJSON()` returned for the objects of one payload. The fast path and the reference codec may both
 * visit an object, and its `toJSON()`, which may be slow or have side effects, must still run only once.
 */

export interface WithToJson {
  toJSON(): unknown
}

export function hasToJson(value: object): value is WithToJson {
  return typeof (value as Partial<WithToJson>).toJSON === 'function'
}

type Result = { readonly data: unknown } | { readonly error: unknown }

export class JsonResults {
  #results: Map<WithToJson, Result> | undefined

  /** Returns what `value.toJSON()` returns, or throws what it throws. */
  of(value: WithToJson): unknown {
    this.#results ??= new Map()
    let result = this.#results.get(value)
    if (result === undefined) {
      try {
        result = { data: value.toJSON() }
      } catch (error) {
        result = { error }
      }
      this.#results.set(value, result)
    }
    if ('error' in result) throw result.error
    return result.data
  }
}
