/**
 * Splits a command line into arguments and options, checks them against a command, and reads the options. Values stay
 * text until a command asks for a number, so that a node may be named 007.
 */
import { parseArgs } from 'node:util'
import { CliError } from './cli-error.ts'

/** Descriptions by the option as the help shows it: `--node <name>` takes a value, and `--json` is a switch. */
export type Options = Readonly<Record<string, string>>

/** All values of each option that was given, by its name in camel case. A switch has the value `true` or `false`. */
export type ParsedOptions = Readonly<Record<string, readonly string[] | undefined>>

export interface CommandLine {
  readonly name: string | undefined
  readonly args: readonly string[]
  readonly parsed: ParsedOptions
  /** The options that were given without their value. */
  readonly incomplete: readonly string[]
}

const ALIASES = new Map(Object.entries({ h: 'help', v: 'version', seeds: 'seed' }))

/** Returns the key in `ParsedOptions`, such as `certKey` for `cert-key` or `--cert-key <file>`. */
export function keyOf(option: string): string {
  const name = option.replace(/^(-\w, )?--| <.*/g, '')
  return ALIASES.get(name) ?? name.replace(/(?<=[a-z])-([a-z])/g, (_, letter: string) => letter.toUpperCase())
}

/** `options` holds the options of all commands, because an option may come before the name of its command. */
export function parseCommandLine(words: readonly string[], options: readonly string[]): CommandLine {
  const switches = options.filter((option) => !option.includes('<')).map(keyOf)
  // `parseArgs` gets no options, because it would take `--json` as the value in `--seed --json`.
  const { tokens } = parseArgs({ args: [...words], strict: false, tokens: true })
  const positionals: string[] = []
  const parsed: Record<string, string[]> = Object.create(null)
  const incomplete: string[] = []
  for (let token = tokens.shift(); token !== undefined; token = tokens.shift()) {
    if (token.kind === 'positional') positionals.push(token.value)
    if (token.kind !== 'option') continue
    const isNegated = token.name.startsWith('no-') && !token.inlineValue
    const key = keyOf(isNegated ? token.name.slice(3) : token.name)
    const next = tokens[0]?.kind === 'positional' && !isNegated && !token.inlineValue ? tokens[0].value : undefined
    parsed[key] ??= []
    if (switches.includes(key)) {
      rejectAmbiguousValue(token.rawName, next)
      parsed[key].push(token.value ?? String(!isNegated))
    } else if (token.value) parsed[key].push(token.value)
    else if (next === undefined || next === '-') incomplete.push(key)
    else {
      parsed[key].push(next)
      tokens.shift()
    }
  }
  const [name, ...args] = positionals
  return { name, args, parsed, incomplete }
}

/** In `call flags.set --json true`, `true` could be the value of the switch or an argument of the call. */
function rejectAmbiguousValue(flag: string, next: string | undefined): void {
  if (next !== 'true' && next !== 'false') return
  throw new CliError('usage', `${flag} ${next} is ambiguous: write ${flag}=${next}, or put the argument before ${flag}`)
}

/** Throws a CliError unless the line fits the options and a usage such as `call <service.method> [...args]`. */
export function checkCommandLine(line: CommandLine, usage: string, options: readonly string[]): void {
  const usageError = (problem: string): CliError =>
    new CliError('usage', `${problem}; for usage, run: npx shoal ${line.name} --help`)
  const unknown = Object.keys(line.parsed).find((key) => !options.map(keyOf).includes(key))
  if (unknown === 'envFile') throw new CliError('usage', 'the flag --env-file belongs to Node.js: write --env instead')
  if (unknown !== undefined) throw usageError(`Unknown option \`${unknown.length > 1 ? '--' : '-'}${unknown}\``)
  const incomplete = options.find((option) => line.incomplete.includes(keyOf(option)))
  if (incomplete !== undefined) throw usageError(`option \`${incomplete}\` value is missing`)

  const placeholders = usage.split(' ').slice(1)
  if (placeholders[line.args.length]?.startsWith('<'))
    throw usageError(`missing required args for command \`${usage}\``)
  const unused = usage.includes('...') ? [] : line.args.slice(placeholders.length)
  if (unused.length === 0) return
  // An extra argument of `keys` is probably a secret key, so it must not be printed.
  if (line.name === 'keys') throw usageError('keys come from SHOAL_KEYS and SHOAL_NEW_KEY, never from arguments')
  throw usageError(`Unused args: ${unused.map((word) => `\`${word}\``).join(', ')}`)
}

/** Returns the one value of an option. A blank value counts as no value. */
export function textOption(option: string, parsed: ParsedOptions): string | undefined {
  const [text, ...others] = parsed[option] ?? []
  if (others.length > 0) throw new CliError('usage', `--${option} takes one value`)
  return text?.trim() === '' ? undefined : text
}

/** Returns the value as a number, or else as text, which may have a unit or be quoted in an error. */
export function numberOption(option: string, parsed: ParsedOptions): number | string | undefined {
  const text = parsed[option]?.join()
  return Number.isFinite(Number(text)) ? Number(text) : text
}

/** Whether a switch is on. If the switch is repeated, the last one counts. */
export function flagOption(option: string, parsed: ParsedOptions): boolean {
  const value = parsed[option]?.at(-1) ?? 'false'
  if (value === 'true' || value === 'false') return value === 'true'
  throw new CliError('usage', `--${option} takes no value other than true or false`)
}
