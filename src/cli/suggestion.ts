/**
 * Formats the commands that the CLI suggests, so that they can be pasted into sh, zsh, cmd.exe and PowerShell.
 *
 * These shells agree only on double quotes around ordinary characters. Any other character is therefore written as an
 * escape such as `\u{24}`, which the CLI decodes in its own arguments. A name from the network can thus never run as
 * shell code.
 */

/** Returns `run: npx shoal …`. The text belongs at the end of a line, where no punctuation is copied with it. */
export type Suggest = (command: string, ...args: string[]) => string

export type Option = readonly [name: string, value: string]

const BARE = /^[\w./:-]+$/
/** PowerShell would convert a word such as `007` or `1e3` to a number. */
const NUMERIC = /^\.?\d[^:]*$/
/** The characters that some shell interprets in double quotes, those that cannot be printed, and ambiguous backslashes. */
const SPECIAL = /["$`%!&|<>^\u201c-\u201e\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]|\\(?![\w.])|\\(?=u\{)/gu
const ESCAPE = /\\u\{([\da-f]{1,5}|10[\da-f]{4})\}/g

/** Each suggested command gets `options`. `withheld` names the options that the user has to add. */
export function createSuggest(options: readonly Option[] = [], withheld: readonly string[] = []): Suggest {
  const flags = options.flatMap(([name, value]) =>
    value.startsWith('-') ? [`--${name}=${value}`] : [`--${name}`, value],
  )
  const verb = withheld.length === 0 ? 'run' : `add your ${withheld.map((name) => `--${name}`).join(' and ')} and run`
  return (command, ...args) => {
    const words = args.some((word) => word.startsWith('-')) ? [...flags, '--', ...args] : [...args, ...flags]
    return `${verb}: npx shoal ${[command, ...words.map(quote)].join(' ')}`
  }
}

/** Quotes one argument of `shoal` for every shell. */
function quote(word: string): string {
  // PowerShell removes a bare `--`, and splits a word such as `-a.b`.
  if (BARE.test(word) && !NUMERIC.test(word) && !/^-(?!-[a-z-]+$)/.test(word)) return word
  return `"${word.replace(SPECIAL, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`)}"`
}

/** Quotes a JSON argument. Single quotes are easier to read, but cmd.exe and Windows PowerShell do not preserve them. */
export function quoteJson(json: string, platform: string): string {
  return platform === 'win32' || /['\p{C}]/u.test(json) ? quote(json) : `'${json}'`
}

/** Decodes the escapes in an argument. A JSON value has escapes of its own, and stays as it is. */
export function decodeEscapes(word: string): string {
  try {
    JSON.parse(word)
    return word
  } catch {
    return word.replace(ESCAPE, (_escape, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)))
  }
}
