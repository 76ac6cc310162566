/** Reads a Procfile, in which each line has the form `name: command`. */
import { messageOf } from '../../base/names.ts'
import { readTextFile } from '../../node/options/setting-file.ts'
import { CliError } from '../cli-error.ts'

export interface ProcfileEntry {
  /** The prefix of the process's output. It has a number only if several lines have the same name. */
  readonly label: string
  /** The name with a number, such as `web.1`. */
  readonly name: string
  readonly command: string
  /** The distance from the base port in foreman's numbering: 100 for each name, and 1 for each instance. */
  readonly portOffset: number
}

const EXAMPLE = "each line must have a name and a command, such as 'web: node web.js'"
/** Empty lines, comments and separators. foreman skips every line that it cannot parse, so Procfiles have all of these. */
const SKIPPED = /^\s*(#|\/\/|;|[-=]*\s*$)/

/** Throws a CliError for a line that may be meant as a process, but is not one. */
export function readProcfile(file: string, warn: (message: string) => void): ProcfileEntry[] {
  const lines = readText(file)
    .split(/\r\n?|\n/)
    .flatMap((line, at) => {
      if (SKIPPED.test(line)) return []
      const where = `line ${at + 1} of ${file}`
      const [, type, command] = /^\s*([\p{L}\p{N}_.-]+)\s*:\s*(.*)$/u.exec(line) ?? []
      if (type === undefined || command === undefined)
        throw new CliError('usage', `${where} is '${withoutKeys(line)}', but ${EXAMPLE}`)
      if (command === '') warn(`${where} is skipped, because ${type} has no command`)
      return command === '' ? [] : [{ type, command }]
    })
  if (lines.length === 0) throw new CliError('usage', `${file} defines no process: ${EXAMPLE}`)
  const types = [...new Set(lines.map(({ type }) => type))]
  return lines.map((line) => {
    const { type, command } = line
    const instances = lines.filter((other) => other.type === type)
    const name = `${type}.${instances.indexOf(line) + 1}`
    const portOffset = 100 * types.indexOf(type) + instances.indexOf(line)
    return { label: instances.length === 1 ? type : name, name, command, portOffset }
  })
}

/** Hides the keys and tokens that a command sets, so that the command can be printed. */
export function withoutKeys(command: string): string {
  return command.replace(
    /(SHOAL_(?:KEYS?|NEW_KEY|CERT_KEY|HEADERS|OPERATOR_TOKENS?)\s*=\s*)("[^"]*"|'[^']*'|\S+)/g,
    '$1***',
  )
}

function readText(file: string): string {
  try {
    return readTextFile(file)
  } catch (error) {
    throw new CliError('usage', `cannot read ${file}: ${messageOf(error, 'no reason')}. In a Procfile, ${EXAMPLE}`)
  }
}
