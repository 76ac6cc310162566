/**
 * Reads `.env` files with dotenv's parser, so that the result is the same on every Node.js version. dotenv skips what
 * it cannot parse. Here, a `SHOAL_*` setting that would get lost is an error. Messages never quote a line, because the
 * line may hold a key.
 */
import { statSync } from 'node:fs'
import { parse } from 'dotenv'
import { messageOf } from '../base/names.ts'
import type { Environment } from '../node/options/environment.ts'
import { readTextFile } from '../node/options/setting-file.ts'
import { CliError } from './cli-error.ts'

/** Merges files into the environment. Existing variables win, and a later file overrides an earlier one. */
export function withEnvFiles(env: Environment, files: readonly string[], warn: (message: string) => void): Environment {
  const set = Object.fromEntries(Object.entries(env).filter(([, value]) => value !== undefined))
  const texts = files.map((file) => ({ file, text: readEnvFile(file) }))
  const merged: Environment = Object.assign({}, ...texts.map(({ text }) => parse(text)), set)
  for (const { file, text } of texts) {
    if (text.trim() === '') warn(`${file} is empty`)
    checkSettings(file, text, merged, warn)
  }
  return merged
}

function readEnvFile(file: string): string {
  try {
    const text = readTextFile(file)
    const stats = statSync(file)
    if (text !== '' || !(stats.isFIFO() || stats.isSocket())) return text
  } catch (error) {
    throw new CliError('usage', `cannot read the --env file ${file}: ${messageOf(error, 'no reason')}`)
  }
  throw new CliError('usage', `the pipe ${file} is empty: check the command that writes to it`)
}

/** A name at the start of a line, or a name that is being assigned, as in `set SHOAL_KEYS=…`. */
const SETTING = /(?<=^\W*|^\s*export\s+)SHOAL_\w+|SHOAL_\w+(?=["']?\s*=)/g
/** Matches the text before a setting that is commented out, also in the style of other tools. */
const COMMENTED = /#|^\s*(\/\/|;|REM\s)/i
/** In Docker and in a shell, a name without a value passes on an existing variable. */
const NAMES_ONLY = /^\s*(export\s+)?(SHOAL_\w+\s*)+(#.*)?$/

/**
 * Verifies that each `SHOAL_*` setting in the text becomes a variable. It gives each name a unique suffix, parses the
 * text again, and sees where each name has ended up.
 */
function checkSettings(file: string, text: string, merged: Environment, warn: (message: string) => void): void {
  const settings: { name: string; marked: string; line: string; subject: string }[] = []
  const markLine = (line: string, index: number): string =>
    line.replace(SETTING, (name, column: number) => {
      if (COMMENTED.test(line.slice(0, column))) return name
      const marked = `${name}.${settings.length}.`
      settings.push({ name, marked, line, subject: `${name} in line ${index + 1} of ${file}` })
      return marked
    })
  const markedText = text
    .split(/\r\n?|\n/)
    .map(markLine)
    .join('\n')
  const variables = Object.entries(parse(markedText))
  for (const { name, marked, line, subject } of settings) {
    const fix = `write it on a line of its own, as ${name}=value`
    const [key, value] = variables.find((pair) => pair.some((part) => part.includes(marked))) ?? []
    if (key === undefined || value === undefined) {
      if (!NAMES_ONLY.test(line)) throw new CliError('usage', `${subject} cannot be read: ${fix}`)
      if (merged[name] === undefined) throw new CliError('usage', `${subject} has no value: ${fix}`)
    } else if (key.includes(marked)) continue
    else if (!isQuoted(value, markedText)) {
      throw new CliError(
        'usage',
        `${subject} is part of the value of the variable before it: complete that variable, and ${fix}`,
      )
    } else if (merged[name] === undefined) warn(`${subject} is not set, because it is inside a quoted value`)
  }
}

/** Whether a parsed value stood in quotes. Only its first line is compared, because the parser expands `\n`. */
function isQuoted(value: string, text: string): boolean {
  const [start] = value.split(/[\r\n]/)
  const unescaped = value.replace(/\\./g, '')
  return ['"', "'", '`'].some((quote) => text.includes(`${quote}${start}`) && !unescaped.includes(quote))
}
