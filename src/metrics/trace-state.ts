/**
 * The W3C `tracestate` header as OpenTelemetry's `TraceState`, because shoal does not depend on the OpenTelemetry API.
 * Samplers and handlers may call every method of that interface. The header is parsed only when it is read.
 */

const ENTRIES_MAX = 32
/** A key, and a value of printable ASCII characters other than `,` and `=` that does not end with a space. */
const ENTRY = /^[a-z0-9][a-z0-9_*/@-]{0,255}=(?!.*[,=])[ -~]{0,255}[!-~]$/

export class TraceState {
  readonly #header: string

  constructor(header: string) {
    this.#header = header
  }

  get(key: string): string | undefined {
    return this.#entries()
      .get(key)
      ?.slice(key.length + 1)
  }

  /** Returns a copy that has the entry in first place. An invalid entry is ignored. */
  set(key: string, value: string): TraceState {
    const entry = `${key}=${value}`
    return ENTRY.test(entry) ? new TraceState(`${entry},${this.serialize()}`) : this
  }

  unset(key: string): TraceState {
    const entries = this.#entries()
    entries.delete(key)
    return new TraceState([...entries.values()].join(','))
  }

  serialize(): string {
    return [...this.#entries().values()].join(',')
  }

  /** Returns the valid `key=value` entries by key. If a key is repeated, its first entry counts. */
  #entries(): Map<string, string> {
    const entries = new Map<string, string>()
    for (const entry of this.#header.split(',').map((each) => each.trim())) {
      const key = entry.slice(0, entry.indexOf('='))
      if (entries.size < ENTRIES_MAX && !entries.has(key) && ENTRY.test(entry)) entries.set(key, entry)
    }
    return entries
  }
}
