/**
 * Combines the concurrency limits of single methods from the contract and from the options of `provide`. The limits
 * stay on the providing node and are not gossiped.
 */
import { checkValue, fields, integer } from '../../base/options.ts'

/** The concurrency limit of one method. */
export interface MethodLimit {
  /** Calls of this method that may run at once on this instance. */
  readonly maxInFlight?: number | undefined
}

/** The `methods` option of `provide`: limits by method name. */
export type MethodLimits = Readonly<Record<string, MethodLimit | undefined>>

const METHOD_LIMIT = fields<MethodLimit>({ maxInFlight: integer(1) })

/**
 * Returns the limit of each method that has one, or `undefined` if no method has a limit. Throws INVALID_ARGUMENT for
 * an invalid limit, or for a method that the service does not have.
 */
export function resolveMethodLimits(
  declared: MethodLimits | undefined,
  given: MethodLimits | undefined,
  listMethods: () => readonly string[],
): ReadonlyMap<string, number> | undefined {
  if (given !== undefined) {
    const rules = Object.fromEntries(listMethods().map((name) => [name, METHOD_LIMIT]))
    checkValue('methods', given, fields(rules))
  }
  const limits = new Map<string, number>()
  for (const [name, limit] of [...Object.entries(declared ?? {}), ...Object.entries(given ?? {})]) {
    if (limit?.maxInFlight !== undefined) limits.set(name, limit.maxInFlight)
  }
  return limits.size === 0 ? undefined : limits
}
