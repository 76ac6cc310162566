/** Makes text from other nodes safe to print in a log or a terminal. */
import { clip } from './names.ts'

/** A longer message or field is truncated to this many characters. */
const TEXT_LENGTH_MAX = 4_000
/** Control characters, line separators, and the characters that change the direction of text. */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu

/** Shortens a text, and escapes the characters that could start a new line or control a terminal. */
export function escapeLine(text: string): string {
  return clip(text, TEXT_LENGTH_MAX).replace(UNPRINTABLE, escapeCharacter)
}

/** Keeps the line breaks, but indents every further line, so that no line can pass for a log record of its own. */
export function escapeStack(stack: string): string {
  const lines = stack.slice(0, TEXT_LENGTH_MAX).split('\n')
  return lines.map((line) => escapeLine(line.trim())).join('\n    ')
}

export function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
