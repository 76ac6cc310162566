/** Runs a command line of `shoal`: finds the command in the table, checks its arguments, and calls it. */
import type { Environment } from '../node/options/environment.ts'
import { checkCommandLine, flagOption, parseCommandLine } from './arguments.ts'
import { CliError } from './cli-error.ts'
import { ALL_OPTIONS, findCommand, optionsOf } from './command-table.ts'
import { completeWords } from './complete-words.ts'
import { formatHelp, formatVersion } from './help.ts'
import { CERTIFICATE_ADVICE, createInvocation } from './invocation.ts'
import type { Screen } from './screen.ts'
import { decodeEscapes } from './suggestion.ts'

/** Runs one command line. Throws a CliError for a usage error or a failed command. */
export async function runCommand(words: readonly string[], env: Environment, screen: Screen): Promise<void> {
  const argv = words.map(decodeEscapes)
  const line = parseCommandLine(argv, ALL_OPTIONS)
  const invocation = createInvocation(line.parsed, env, screen)
  if (argv[0] === '__complete') return completeWords(argv.slice(1), invocation)

  const command = findCommand(line.name)
  const showsHelp = flagOption('help', line.parsed)
  const showsVersion = flagOption('version', line.parsed) && (showsHelp || command === undefined)
  if (showsHelp) screen.print(formatHelp(command))
  if (showsVersion) screen.print(formatVersion())
  if (showsHelp || showsVersion) return
  if (line.name === undefined) {
    screen.print(formatHelp(undefined))
    throw new CliError('usage', 'no command was given')
  }
  if (command === undefined)
    throw new CliError('usage', `unknown command '${line.name}'; to list the commands, run: npx shoal --help`)

  checkEncoding(words)
  checkCommandLine(line, command.usage, optionsOf(command))
  try {
    await command.run(invocation, ...line.args)
  } catch (error) {
    if (error instanceof Error && 'nameMismatch' in error)
      throw new CliError('usage', `${error.nameMismatch}; ${CERTIFICATE_ADVICE}`)
    throw error
  }
}

/** Node.js replaces the bytes of an argument that are not UTF-8. The error omits the argument, which may be a secret. */
function checkEncoding(words: readonly string[]): void {
  const index = words.findIndex((word) => word.includes('\ufffd'))
  if (index < 0) return
  const fix = 'convert it to UTF-8. In JSON, write the replacement character as \\ufffd'
  throw new CliError('usage', `argument ${index + 1} after 'shoal' is not valid UTF-8: ${fix}`)
}
