/** Parses and validates the command line of `npm run bench`. */
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { keyOf } from '../../src/cli/arguments.ts'
import { withEnvFiles } from '../../src/cli/env-file.ts'
import { resolveSettings, type Settings } from '../../src/cli/settings.ts'
import { type OverloadOptions, parseOverloadOptions } from '../overload/grid.ts'
import { GATEWAY_HELP, parseGatewayRows } from './gateway-rows.ts'
import { MASS_START_HELP, type MassStartOptions, parseMassStartOptions } from './mass-start-options.ts'
import { PEER_HELP, type PeerOptions, parsePeerOptions } from './peer-options.ts'

export type Profile = 'lan' | 'wan' | 'local'

export interface BenchOptions {
  readonly quick: boolean
  /** The number of processes in a real cluster. */
  readonly nodes: number
  /** The number of nodes in a simulation of one size. */
  readonly simulated: number
  readonly profile: Profile
  /** Seeds the simulations, and the random choice of victims among real processes. */
  readonly seed: number
  /** How often each measurement is repeated. See `repeatsOr()` for measurements that are too slow for the default. */
  readonly repeats: number
  /** The values that the command line gave. They take precedence over the defaults of every suite. */
  readonly explicit: { readonly repeats?: number; readonly simulated?: number; readonly pairs?: number }
  /** Microseconds of CPU time added to every handler, to check that a comparison detects a slower build. */
  readonly handicapUs: number
  /** Ignores the time budgets, so that nothing is skipped. */
  readonly patient: boolean
  /** Whether a missed target fails the run. */
  readonly check: boolean
  readonly jobs: number
  /** The names of the rows that the `gateway` suite measures. */
  readonly gatewayRows: readonly string[]
  readonly overload: OverloadOptions
  readonly peers: PeerOptions
  readonly massStart: MassStartOptions
}

export type Command =
  | { readonly do: 'help' }
  | ({ readonly do: 'run'; readonly suites: readonly string[] } & Measuring)
  | ({ readonly do: 'probe'; readonly settings: Settings } & Measuring)
  /** A load test, with the arguments of the `shoal` command that runs it. */
  | { readonly do: 'load'; readonly words: readonly string[] }
  | { readonly do: 'publish'; readonly file: string }
  | { readonly do: 'charts'; readonly files: readonly string[] }
  | {
      readonly do: 'compare'
      readonly files: readonly [string, string]
      readonly margin: number
      readonly json: boolean
    }

interface Measuring {
  readonly options: BenchOptions
  readonly json: boolean
  /** The names of the options on the command line, without their dashes. */
  readonly flags: readonly string[]
}

const NODES_MAX = 100
const TEXT = { type: 'string' } as const
/** The options of `shoal bench`, which apply with `--seeds`. */
const CONNECTION_OPTIONS = {
  name: TEXT,
  cert: TEXT,
  'cert-key': TEXT,
  ca: TEXT,
  timeout: TEXT,
  header: { type: 'string', multiple: true },
  env: { type: 'string', multiple: true },
} as const
const LOAD_OPTIONS = {
  rate: TEXT,
  concurrency: TEXT,
  duration: TEXT,
  warmup: TEXT,
  file: TEXT,
  script: TEXT,
  'max-p99': TEXT,
  'max-failed': TEXT,
  force: { type: 'boolean' },
} as const

export const ROUNDS_PER_PAIR = 8

export const OPTIONS_HELP: string = `Options:
  --quick            use smaller clusters, shorter measurements and fewer repeats
  --repeats N        repeat each measurement N times, however long that takes (default up to 5; peers up to ${ROUNDS_PER_PAIR}; --quick up to 2)
  --pairs N          measure each ratio of peers, gateway and nestjs in N pairs of processes, with ${ROUNDS_PER_PAIR} rounds in each
  --patient          skip nothing when a suite takes longer than planned
  --check            exit with 1 if a result misses one of the project's performance targets
  --nodes N          number of processes in a real cluster (default 30; --quick 10; at most ${NODES_MAX})
  --simulated N      number of nodes in a simulated cluster (a mass start of 1,000 takes hours)
  --profile P        failure detection profile of real processes: lan, wan or local (default lan)
  --seed N           random seed of simulations and of the choice of victims (default 1)
  --jobs N           number of simulations or overload cells that may run side by side (default one per core)
  --json             print only the result or the comparison, as JSON
  --handicap-us N    add N us of CPU time to every handler, to check that --compare detects it

Options of one suite:
  --system A,B       overload: shoal, http (default both)
  --handler A,B      overload: cpu, await-cpu, pool (default all)
  --load N,N         overload: multiples of the capacity (default 1.3,3,10; --quick 3)
  --callers N,N      overload: numbers of callers (default 2,200; --quick 2)
  --instances N,N    overload: numbers of instances (default 1,3; --quick 1)
  --callers-from D   overload: the callers use the built checkout in directory D, to measure mixed versions
  --instances-from D overload: the instances use the built checkout in directory D
${GATEWAY_HELP}
${MASS_START_HELP}
${PEER_HELP}

npm run bench -- regressions [--against VERSION] [--only A,B]
                     compare the CPU time of the working tree with a release; add --help for its options
npm run bench -- --compare a.json b.json [--margin 10]
                     compare two results, with confidence intervals; exits with 1 if a metric regressed
npm run bench -- --charts a.json [b.json ...]
                     redraw the charts in docs/images from results of the peers suite
npm run bench -- --publish a.json
                     copy a result to docs/images, and update the charts and the tables of the README and the docs
npm run bench -- --seeds host:port,... [--cluster NAME] [--repeats N]
                     measure a running cluster; the name, keys and certificates are read as by the shoal command
npm run bench -- --seeds host:port,... <service.method> [...args] [--rate N] [--duration S]
                     load test a method of a running cluster; it takes the options of shoal bench
`

/** Throws a usage error that explains the fix if the arguments are invalid. */
export function parseCommandLine(
  args: readonly string[],
  known: readonly string[],
  standard: (quick: boolean) => readonly string[],
): Command {
  const { values, positionals, tokens } = parseArgs({
    args: [...args],
    allowPositionals: true,
    tokens: true,
    options: {
      nodes: { type: 'string' },
      simulated: { type: 'string' },
      profile: { type: 'string' },
      seed: { type: 'string' },
      repeats: { type: 'string' },
      pairs: { type: 'string' },
      'handicap-us': { type: 'string' },
      jobs: { type: 'string' },
      requests: { type: 'string' },
      system: { type: 'string' },
      handler: { type: 'string' },
      load: { type: 'string' },
      callers: { type: 'string' },
      instances: { type: 'string' },
      'callers-from': { type: 'string' },
      'instances-from': { type: 'string' },
      event: { type: 'string' },
      quota: { type: 'string' },
      discovery: { type: 'string' },
      speed: { type: 'string' },
      only: { type: 'string' },
      with: { type: 'string' },
      seconds: { type: 'string' },
      install: { type: 'boolean' },
      unpinned: { type: 'boolean' },
      publish: { type: 'string' },
      margin: { type: 'string' },
      seeds: { type: 'string' },
      cluster: { type: 'string' },
      ...CONNECTION_OPTIONS,
      ...LOAD_OPTIONS,
      quick: { type: 'boolean', default: false },
      check: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      patient: { type: 'boolean', default: false },
      compare: { type: 'boolean', default: false },
      charts: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  const { quick, json } = values
  if (values.help) return { do: 'help' }
  const words = args.map((word) => word.replace(/^--seeds(?==|$)/, '--seed'))
  if (
    Object.keys(values).some((name) => name in LOAD_OPTIONS) ||
    (values.seeds !== undefined && positionals[0]?.includes('.'))
  ) {
    if (positionals.length === 0)
      throw new Error('a load test needs a method, as in: npm run bench -- --seeds 10.0.0.5:7946 users.get')
    return { do: 'load', words: ['bench', ...words] }
  }
  if (values.compare) {
    const [before, after, ...more] = positionals
    if (before === undefined || after === undefined || more.length > 0) throw new Error('--compare takes two files')
    return { do: 'compare', files: [before, after], margin: integer('margin', values.margin, 10, 0) / 100, json }
  }
  if (values.publish !== undefined) return { do: 'publish', file: values.publish }
  if (values.charts) {
    if (positionals.length === 0) throw new Error('--charts takes one or more result files')
    return { do: 'charts', files: positionals }
  }
  const repeats = integer('repeats', values.repeats, quick ? 2 : 5)
  const simulated = integer('simulated', values.simulated, quick ? 40 : 100, 3)
  const nodes = integer('nodes', values.nodes, quick ? 10 : 30)
  if (nodes < 3 || nodes > NODES_MAX) throw new Error(`--nodes ${nodes} must be 3 to ${NODES_MAX}`)
  const options: BenchOptions = {
    quick,
    nodes,
    simulated,
    profile: checkProfile(values.profile ?? 'lan'),
    seed: integer('seed', values.seed, 1, 0),
    repeats,
    explicit: {
      ...(values.repeats !== undefined && { repeats }),
      ...(values.simulated !== undefined && { simulated }),
      ...(values.pairs !== undefined && { pairs: integer('pairs', values.pairs, 1) }),
    },
    handicapUs: integer('handicap-us', values['handicap-us'], 0, 0),
    patient: values.patient,
    check: values.check,
    jobs: integer('jobs', values.jobs, availableParallelism()),
    gatewayRows: parseGatewayRows(values.requests),
    overload: parseOverloadOptions(values, quick),
    peers: parsePeerOptions(values),
    massStart: parseMassStartOptions(values),
  }
  const measuring = { options, json, flags: tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : [])) }
  if (values.seeds !== undefined) {
    const given = tokens
      .filter((token) => token.kind === 'option')
      .filter(({ name }) => name === 'cluster' || name in CONNECTION_OPTIONS)
    const parsed: Record<string, string[]> = { seed: [values.seeds] }
    for (const { name, value = '' } of given) parsed[keyOf(name)] = [...(parsed[keyOf(name)] ?? []), value]
    const env = withEnvFiles(process.env, values.env ?? [], (message) => process.stderr.write(`Warning: ${message}\n`))
    return { do: 'probe', settings: resolveSettings(parsed, env), ...measuring }
  }
  return {
    do: 'run',
    suites: positionals.length === 0 ? standard(quick) : checkSuites(positionals, known),
    ...measuring,
  }
}

/** Returns the value of `--repeats` if the command line gave one, and otherwise the measurement's own default. */
export function repeatsOr({ explicit }: BenchOptions, fallback: number): number {
  return explicit.repeats ?? fallback
}

/**
 * Returns how many pairs of caller and callee a comparison starts one after another, and how many rounds each pair
 * runs. V8 optimizes each process a little differently, so further rounds in the same pair cannot remove all chance.
 */
export function pairsOf(options: BenchOptions): { readonly pairs: number; readonly rounds: number } {
  const { pairs } = options.explicit
  if (pairs === undefined) return { pairs: 1, rounds: options.repeats }
  return { pairs, rounds: repeatsOr(options, ROUNDS_PER_PAIR) }
}

/** Returns one random seed for each repeat of a simulation, counting up from `--seed`. */
export function seedsOr(options: BenchOptions, fallback: number): number[] {
  return Array.from({ length: repeatsOr(options, fallback) }, (_, i) => options.seed + i)
}

/** Whether a suite that takes longer than planned skips the rest of its repeats. */
export function hasTimeBudget({ patient, explicit }: BenchOptions): boolean {
  return !patient && explicit.repeats === undefined && explicit.pairs === undefined
}

function checkSuites(names: readonly string[], known: readonly string[]): string[] {
  const unknown = names.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`unknown suite '${unknown}'; --help lists the suites`)
  return [...new Set(names)]
}

function integer(name: string, text: string | undefined, fallback: number, min = 1): number {
  const value = text === undefined ? fallback : Number(text)
  if (!Number.isInteger(value) || value < min)
    throw new Error(`--${name} ${text} must be an integer of at least ${min}`)
  return value
}

function checkProfile(text: string): Profile {
  if (text === 'lan' || text === 'wan' || text === 'local') return text
  throw new Error(`--profile ${text} must be lan, wan or local`)
}
