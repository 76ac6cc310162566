/** Creates the faults whose code covers several causes, so that none can lack its reason, and limits their rate. */
import { BoundedMap } from './bounded-map.ts'
import { ShoalError } from './errors.ts'
import type { FaultReasons } from './fault-reasons.ts'
import { messageOf } from './names.ts'
import { runGuarded } from './promises.ts'

/** Creates an error whose code needs a reason. */
export function createFault<Code extends keyof FaultReasons>(
  code: Code,
  reason: FaultReasons[Code],
  message: string,
  cause?: unknown,
): ShoalError {
  return new ShoalError(code, message, cause === undefined ? { reason } : { cause, reason })
}

export const FAULT_INTERVAL_MS = 60_000

interface FaultLimits {
  readonly intervalMs?: number
  /** Beyond this many keys, the key that was reported longest ago is forgotten. */
  readonly capacity?: number
}

/** Allows one fault per interval for each key, and counts the occurrences in between. */
export class FaultLimiter {
  readonly #now: () => number
  readonly #intervalMs: number
  readonly #reports: BoundedMap<string, { readonly at: number; unreported: number }>

  constructor(now: () => number, { intervalMs = FAULT_INTERVAL_MS, capacity = 1_000 }: FaultLimits = {}) {
    this.#now = now
    this.#intervalMs = intervalMs
    this.#reports = new BoundedMap(capacity)
  }

  /** If a fault is due, returns the number of occurrences since the previous fault, including this one. */
  add(key: string): number | undefined {
    const last = this.#reports.get(key) ?? { at: Number.NEGATIVE_INFINITY, unreported: 0 }
    last.unreported++
    if (this.#now() - last.at < this.#intervalMs) return undefined
    this.#reports.set(key, { at: this.#now(), unreported: 0 })
    return last.unreported
  }
}

/** Runs user code whose failure must not affect a call. Returns undefined if the code throws or returns a promise. */
export type Guard = <T>(work: () => T) => T | undefined

/** Creates a guard that reports only the first failure, because the code may fail on every call. */
export function createGuard(
  reason: FaultReasons['HOOK_FAILED'],
  what: string,
  onFault?: (fault: ShoalError) => void,
): Guard {
  let hasFailed = false
  const onError = (cause: unknown): void => {
    if (hasFailed) return
    hasFailed = true
    const message = `${what} failed: ${messageOf(cause)}. Calls continue, and further failures are not reported`
    onFault?.(createFault('HOOK_FAILED', reason, message, cause))
  }
  return (work) => runGuarded(work, onError)
}

/** What `shoal doctor` may show of a fault of `shoal/keyed`. The text quotes no key, no row and no other error. */
export interface KeyedSummary {
  readonly kind: string
  readonly text: string
}

/** A registered symbol, because the add-on may come from the other build (ESM or CJS) of this package. */
const KEYED_SUMMARY = Symbol.for('shoal.keyed-summary')

export function withKeyedSummary(fault: Error, summary: KeyedSummary): Error {
  return Object.defineProperty(fault, KEYED_SUMMARY, { value: summary })
}

export function keyedSummaryOf(fault: Error): KeyedSummary | undefined {
  return Reflect.get(fault, KEYED_SUMMARY)
}
