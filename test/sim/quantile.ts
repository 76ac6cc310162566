/** The quantile with which the simulations compare latencies. */

/** Returns the value that this share of the values lies below, or 0 if there are none. */
export function quantile(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.floor(share * values.length)] ?? 0
}
