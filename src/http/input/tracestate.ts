/** Limits the `tracestate` header of a client, as "tracestate Limits" in W3C Trace Context describes. */

const LENGTH_MAX = 512
const ENTRIES_MAX = 32
/** Entries that are longer than this are the first to be removed. */
const LONG_ENTRY_LENGTH = 128
const PRINTABLE = /^[ -~]+$/

/**
 * Returns the header with at most 32 entries and 512 characters, or `''` if nothing is left. Only whole entries are
 * removed, and only as many as necessary: first the long entries, and then the others, both starting from the end.
 */
export function truncateTracestate(header: string): string {
  if (header === '') return ''
  const given = header.split(',')
  if (header.length <= LENGTH_MAX && given.length <= ENTRIES_MAX && PRINTABLE.test(header)) return header
  const entries = given
    .map((entry) => entry.trim())
    .filter((entry) => PRINTABLE.test(entry))
    .slice(0, ENTRIES_MAX)
  while (entries.join(',').length > LENGTH_MAX) {
    const longAt = entries.findLastIndex((entry) => entry.length > LONG_ENTRY_LENGTH)
    entries.splice(longAt === -1 ? entries.length - 1 : longAt, 1)
  }
  return entries.join(',')
}
