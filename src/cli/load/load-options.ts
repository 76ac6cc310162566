/** Parses the options of a load test. */
import { flagOption, numberOption, type ParsedOptions, textOption } from '../arguments.ts'
import { CliError } from '../cli-error.ts'
import { parseCall } from '../commands/call.ts'
import { type ArgumentSource, readArguments } from './load-arguments.ts'

export interface LoadOptions {
  readonly service: string
  readonly method: string
  readonly argumentsOf: ArgumentSource
  /** Several rates are the steps of a search for capacity. */
  readonly load: { readonly rates: readonly number[] } | { readonly concurrency: number }
  readonly warmupMs: number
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
  warmup: { flag: 'warmup', what: 'seconds', min: 0, max: 86_400, units: { ms: 0.001, s: 1, m: 60, h: 3_600 } },
  maxP99: { flag: 'max-p99', what: 'milliseconds', min: 0, max: 600_000, units: { ms: 1, s: 1_000 } },
  maxFailed: { flag: 'max-failed', what: 'percent', min: 0, max: 100, units: { '%': 1 } },
} as const
const DEFAULTS = { rate: 10, duration: 10, searchDuration: 50 }
const SEARCH_STEPS = 10

/** Throws a CliError if an option needs a method. */
export function rejectLoadOptions(parsed: ParsedOptions): void {
  if ([...Object.keys(NUMBERS), 'file', 'script', 'force'].some((option) => parsed[option] !== undefined))
    throw new CliError('usage', 'a load test needs a method, as in: npx shoal bench users.get --rate 100')
}

/** Throws a CliError for an invalid option, argument or line of the file. */
export function parseLoadOptions(target: string, values: readonly string[], parsed: ParsedOptions): LoadOptions {
  const file = textOption('file', parsed)
  const { service, method, args } = parseCall(target, values)
  const [rates, concurrency] = [parseRates(parsed), parseNumber('concurrency', parsed)]
  if (parsed['join'] !== undefined || parsed['calls'] !== undefined)
    throw new CliError('usage', `--join and --calls do not apply to a load test: remove either them or '${target}'`)
  if (parsed['rate'] !== undefined && concurrency !== undefined)
    throw new CliError('usage', '--rate and --concurrency each set the load: remove one of them')
  if (file !== undefined && values.length > 0)
    throw new CliError('usage', '--file replaces the arguments on the command line: remove either of them')
  if (parsed['script'] !== undefined && (file !== undefined || values.length > 0))
    throw new CliError('usage', '--script replaces --file and the arguments on the command line: use only one of them')
  const fixed = { values: args, size: values.join().length }
  const defaultDuration = rates.length > 1 ? DEFAULTS.searchDuration : DEFAULTS.duration
  return {
    service,
    method,
    argumentsOf: file === undefined ? () => fixed : readArguments(file),
    load: concurrency === undefined ? { rates } : { concurrency },
    warmupMs: 1_000 * (parseNumber('warmup', parsed) ?? 0),
    durationMs: 1_000 * (parseNumber('duration', parsed) ?? defaultDuration),
    maxP99Ms: parseNumber('maxP99', parsed),
    maxFailedPercent: parseNumber('maxFailed', parsed) ?? 0,
    force: flagOption('force', parsed),
  }
}

function parseNumber(option: keyof typeof NUMBERS, parsed: ParsedOptions): number | undefined {
  const given = numberOption(option, parsed)
  if (given === undefined) return undefined
  const { flag, what, min, max, units } = NUMBERS[option]
  const [, digits, unit = ''] = /^([\d.]+) ?(.*)$/.exec(String(given)) ?? []
  const value = Number(digits) * (new Map([['', 1], ...Object.entries(units)]).get(unit) ?? Number.NaN)
  if (value >= min && value <= max && (option !== 'concurrency' || Number.isInteger(value))) return value
  throw new CliError('usage', `--${flag} must be a number from ${min} to ${max} ${what}, got '${given}'`)
}

function parseRates(parsed: ParsedOptions): number[] {
  const range = String(parsed['rate'])
  if (!range.includes('..')) return [parseNumber('rate', parsed) ?? DEFAULTS.rate]
  const ends = /^([\d.]*\d(?:\/s)?) ?\.\. ?(\d.*)$/.exec(range)?.slice(1) ?? []
  const [from = 0, to = 0] = ends.map((rate) => parseNumber('rate', { rate: [rate] }))
  if (from >= to)
    throw new CliError('usage', `--rate must go from a lower to a higher rate, as in 100..1000, got '${range}'`)
  const increase = (to - from) / (SEARCH_STEPS - 1)
  return Array.from({ length: SEARCH_STEPS }, (_, step) => Number((from + step * increase).toFixed(2)))
}
