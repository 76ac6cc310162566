/**
 * Debug logging through the `debug` package, enabled by the environment variable DEBUG. The package takes a few hundred
 * KiB of memory, and an ES module from esbuild cannot import it without a banner, so it is loaded only if DEBUG is set.
 * DEBUG may be set at any time, including by `debug.enable`. Lines are then buffered until the package has loaded.
 */
import type { Debugger } from 'debug'
import { escapeLine } from './log-text.ts'

const RECHECK_MS = 1_000
/** Local calls need no I/O, so a loop of them can keep `debug` from loading. Further lines are dropped meanwhile. */
const BUFFERED_LINES_MAX = 10_000

/** Logs are constants of their modules, so this list does not grow. */
const allLogs: DebugLog[] = []

export class DebugLog {
  readonly #namespace: string
  readonly #buffered: string[] = []
  #debugger: Debugger | 'missing' | undefined
  #disabledAt = Number.NEGATIVE_INFINITY

  constructor(namespace: string) {
    this.#namespace = namespace
    allLogs.push(this)
  }

  /** Loads the package before the first line, because a short script may exit before a later import has finished. */
  static async loadAll(): Promise<void> {
    for (const log of allLogs) if (log.enabled) await log.#load()
  }

  /** False if lines would be dropped. Check it before you compute expensive values. */
  get enabled(): boolean {
    return Boolean(process.env['DEBUG']) && this.#debugger !== 'missing' && this.#debugger?.enabled !== false
  }

  /** `enabled` for the call path. Reading the environment is slow, so a disabled log does that once per second. */
  isEnabledAt(now: number): boolean {
    if (Math.abs(now - this.#disabledAt) < RECHECK_MS) return false
    if (this.enabled) return true
    this.#disabledAt = now
    return false
  }

  /** Writes an escaped line for the local node. Never pass arguments, headers, keys or the messages of handlers. */
  write(node: string, text: string): void {
    if (!this.enabled || this.#buffered.length >= BUFFERED_LINES_MAX) return
    const line = escapeLine(`[${node}] ${text}`)
    if (typeof this.#debugger === 'function') this.#debugger('%s', line)
    else if (this.#buffered.push(line) === 1) void this.#load()
  }

  async #load(): Promise<void> {
    try {
      this.#debugger = (await import('debug')).default(this.#namespace)
      for (const line of this.#buffered.splice(0)) this.#debugger('%s', line)
    } catch {
      this.#debugger = 'missing' // The program was bundled without `debug`: it runs without debug output.
    }
  }
}
