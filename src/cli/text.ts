/**
 * Formats text, tables and JSON for a terminal. Names, tags and errors come from the network, so characters that could
 * move the cursor, change colours or reverse the text direction are escaped.
 */

import type { Screen } from './screen.ts'

const NAMES_SHOWN = 10
/**
 * The first group matches the formatting characters of ordinary text, which are kept: those in the flag of a region, and
 * the joiners that many scripts and emoji need. Between ASCII characters, a joiner could only disguise a name.
 */
const CONTROL_CHARACTERS =
  /(\p{RGI_Emoji_Tag_Sequence}|(?<=[^\p{ASCII}\p{C}])[\u180e\u200b-\u200d]|[\u200b-\u200d](?=[^\p{ASCII}\p{C}]))|[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gv
const WIDE =
  /^[\p{Script=Han}\p{Script=Hangul}\p{Script=Hiragana}\p{Script=Katakana}\p{Emoji_Presentation}\uff01-\uff60]$/u
const GAP = '  '

export function sanitize(text: string): string {
  return text.replace(CONTROL_CHARACTERS, (match, kept) => kept ?? `\\u{${match.codePointAt(0)?.toString(16)}}`)
}

/** Returns single-line JSON which escapes the same characters as `sanitize`. */
export function jsonLine(value: unknown): string {
  const escaped = (match: string): string =>
    Array.from({ length: match.length }, (_, at) => `\\u${match.charCodeAt(at).toString(16).padStart(4, '0')}`).join('')
  return (JSON.stringify(value, jsonReplacer) ?? 'null').replace(
    CONTROL_CHARACTERS,
    (match, kept) => kept ?? escaped(match),
  )
}

/**
 * Aligns rows into columns. The first row is the header. An empty cell is printed as `-`, so that `awk` finds the same
 * columns in every line. Lines longer than `width` are truncated with an ellipsis.
 */
export function formatTable(rows: readonly (readonly string[])[], width: number = Number.POSITIVE_INFINITY): string[] {
  const cells = rows.map((row) => row.map((cell) => (cell === '' ? '-' : sanitize(cell))))
  const widths = (cells[0] ?? []).map((_, column) => Math.max(...cells.map((row) => widthOf(row[column] ?? ''))))
  return cells.map((row) => {
    const line = row
      .map((cell, column) => (column === row.length - 1 ? cell : padTo(cell, widths[column] ?? 0)))
      .join(GAP)
    return truncate(line, width)
  })
}

/** Prints a table. By default lines are not truncated, because the last column may contain an error message. */
export function printTable(screen: Screen, rows: readonly (readonly string[])[], width?: number): void {
  for (const line of formatTable(rows, width)) screen.print(line)
}

/** Prints one line of a streaming command, starting with the local time of day. */
export function printLogLine(screen: Screen, time: Date, cells: readonly string[]): void {
  printTable(screen, [[time.toTimeString().slice(0, 8), ...cells]])
}

/** Lists the first ten names in alphabetical order, and counts the rest. */
export function formatNames(names: readonly string[]): string {
  const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : ''
  return names.toSorted().slice(0, NAMES_SHOWN).join(', ') + more
}

/** Formats a count with its noun, as in `1 node` or `3 nodes`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

export function truncate(text: string, width: number): string {
  if (widthOf(text) <= width) return text
  let taken = ''
  for (const character of text) {
    if (widthOf(taken) + widthOf(character) > width - 1) break
    taken += character
  }
  return `${taken}…`
}

export function padTo(text: string, width: number): string {
  return text + ' '.repeat(Math.max(0, width - widthOf(text)))
}

/** Formats a duration as `45s`, `12m`, `3h` or `8d`. */
export function formatDuration(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000))
  if (seconds < 120) return `${seconds}s`
  if (seconds < 7_200) return `${Math.floor(seconds / 60)}m`
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)}h` : `${Math.floor(seconds / 86_400)}d`
}

/** Formats a number with about three significant digits. Integers get no decimals. */
export function formatNumber(value: number): string {
  if (value >= 100 || Number.isInteger(value)) return String(Math.round(value))
  return value.toFixed(value >= 10 ? 1 : 2)
}

/** Returns the width in terminal cells. Marks and joiners take none, and East Asian characters and emoji take two. */
export function widthOf(text: string): number {
  let width = 0
  for (const character of text) width += /^[\p{M}\p{Cf}]$/u.test(character) ? 0 : WIDE.test(character) ? 2 : 1
  return width
}

/** A JSON replacer for RPC results: a Map becomes an object, a Set an array, and a bigint a string. */
function jsonReplacer(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value)
  if (value instanceof Map) return Object.fromEntries(value)
  if (value instanceof Set) return [...value]
  return value
}
