/** Parses the options of a load test, and reads its file of arguments. */
import { messageOf } from '../../base/names.js'
import { readTextFile } from '../../node/options/setting-file.js'
import { CliError } from '../cli-error.js'
import { parseCall, parseValue } from '../commands/call.js'
import type { ParsedOptions } from '../settings.js'

export interface Arguments {
  readonly values: readonly unknown[]
  /** The length of the arguments as JSON. */
  readonly size: number
  /** The file and line of the arguments, unless they come from the command line. */
  readonly origin?: string
}

export interface LoadOptions {
  readonly service: string
  readonly method: string
  /** The calls use these arguments in turn. */
  readonly argumentLists: readonly Arguments[]
  readonly load: { readonly rate: number } | { readonly concurrency: number }
  readonly durationMs: number
  readonly maxP99Ms: number | undefined
  readonly maxFailedPercent: number
  readonly force: boolean
}

export const IN_FLIGHT_MAX = 10_000

/** `units` has the factor of each suffix that the option accepts. */
const NUMBERS = {
  rate: { flag: 'rate', what: 'calls per second', min: 0.01, max: 1_000_000, units: { '/s': 1 } },
  concurrency: { flag: 'concurrency', what: 'calls', min: 1, max: IN_FLIGHT_MAX, units: {} },
  duration: { flag: 'duration', what: 'seconds', min: 0.1, max: 86_400, units: { ms: 0.001, s: 1, m: 60, h: 3_600 } },
  maxP99: { flag: 'max-p99', what: 'milliseconds', min: 0, max: 600_000, units: { ms: 1, s: 1_000 } },
  maxFailed: { flag: 'max-failed', what: 'percent', min: 0, max: 100, units: { '%': 1 } },
} as const
const DEFAULTS = { rate: 10, duration: 10 }

/** Throws a CliError if an option needs a method. */
export function rejectLoadOptions(parsed: ParsedOptions): void {
  if ([...Object.keys(NUMBERS), 'file', 'force'].some((option) => parsed[option] !== undefined))
    throw new CliError('usage', 'a load test needs a method, as in: npx shoal bench users.get --rate 100')
}

/** Throws a CliError for an invalid option, argument or line of the file. */
export function parseLoadOptions(
  target: string,
  values: readonly string[],
  parsed: ParsedOptions,
  file: string | undefined,
): LoadOptions {
  const { service, method, args } = parseCall(target, values)
  const [rate, concurrency] = [parseNumber('rate', parsed), parseNumber('concurrency', parsed)]
  if (parsed['join'] !== undefined || parsed['calls'] !== undefined)
    throw new CliError('usage', `--join and --calls do not apply to a load test: remove either them or '${target}'`)
  if (rate !== undefined && concurrency !== undefined)
    throw new CliError('usage', '--rate and --concurrency each set the load: remove one of them')
  if (file !== undefined && values.length > 0)
    throw new CliError('usage', '--file replaces the arguments on the command line: remove either of them')
  return {
    service,
    method,
    argumentLists: file === undefined ? [{ values: args, size: values.join().length }] : readArguments(file),
    load: concurrency === undefined ? { rate: rate ?? DEFAULTS.rate } : { concurrency },
    durationMs: 1_000 * (parseNumber('duration', parsed) ?? DEFAULTS.duration),
    maxP99Ms: parseNumber('maxP99', parsed),
    maxFailedPercent: parseNumber('maxFailed', parsed) ?? 0,
    force: String(parsed['force']) === 'true',
  }
}

function parseNumber(option: keyof typeof NUMBERS, parsed: ParsedOptions): number | undefined {
  if (parsed[option] === undefined) return undefined
  const { flag, what, min, max, units } = NUMBERS[option]
  const [, digits, unit = ''] = /^([\d.]+) ?(.*)$/.exec(String(parsed[option])) ?? []
  const value = Number(digits) * (new Map([['', 1], ...Object.entries(units)]).get(unit) ?? Number.NaN)
  if (value >= min && value <= max && (option !== 'concurrency' || Number.isInteger(value))) return value
  throw new CliError(
    'usage',
    `--${flag} must be a number from ${min} to ${max} ${what}, got '${String(parsed[option])}'`,
  )
}

function readArguments(file: string): Arguments[] {
  const lines = explained(`cannot read ${file}`, () => readTextFile(file)).split(/\r\n?|\n/)
  const lists = lines.flatMap((line, index) => {
    if (line.trim() === '') return []
    const origin = `line ${index + 1} of ${file}`
    const values = explained(origin, () => {
      JSON.parse(line) // The message of `parseValue` for invalid JSON is about shell quoting.
      return parseValue(line)
    })
    if (Array.isArray(values)) return [{ values, size: line.length, origin }]
    throw new CliError('usage', `${origin} must be a JSON array of arguments: put the value in brackets, as in ["42"]`)
  })
  if (lists.length > 0) return lists
  throw new CliError('usage', `${file} is empty: write one JSON array of arguments on each line, as in ["42"]`)
}

function explained<T>(context: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    throw new CliError('usage', `${context}: ${messageOf(error)}`)
  }
}
