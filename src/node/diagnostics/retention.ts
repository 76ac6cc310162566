/** How long diagnostic entries are remembered, and how their age is reported. */

export const MINUTE_MS = 60_000
/** How long nodes and the CLI remember crashes and failed calls. */
export const RECENT_MS: number = 15 * MINUTE_MS

/** Returns the entries that are younger than `limitMs`. Each has its age in place of `at`, which is a monotonic time. */
export function withAges<Entry extends { readonly at: number }>(
  entries: Iterable<Entry>,
  now: number,
  limitMs: number = Number.POSITIVE_INFINITY,
): (Omit<Entry, 'at'> & { readonly agoMs: number })[] {
  return Array.from(entries, ({ at, ...entry }) => ({ ...entry, agoMs: now - at })).filter(
    ({ agoMs }) => agoMs < limitMs,
  )
}
