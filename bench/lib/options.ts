/** Parses and validates the command line of `npm run bench`. */
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { type OverloadOptions, parseOverloadOptions } from '../overload/grid.js'
import { PEER_HELP, type PeerOptions, parsePeerOptions } from './peer-options.js'

export type Profile = 'lan' | 'wan' | 'local'

/** How much of the Lifeguard paper's parameter grid is run. */
export type GridName = 'small' | '24' | '96' | 'full'

export interface BenchOptions {
  readonly quick: boolean
  /** The number of processes in a real cluster. */
  readonly nodes: number
  /** The number of nodes in the `mass-start` simulation. */
  readonly simulated: number
  readonly profile: Profile
  /** Seeds the simulations, and the random choice of victims among real processes. */
  readonly seed: number
  /** How often each scenario is repeated, if the suite's time budget allows. */
  readonly repeats: number
  /** Microseconds of CPU time added to every handler, to check that a comparison detects a slower build. */
  readonly handicapUs: number
  /** Ignores the time budgets, so that nothing is skipped. */
  readonly patient: boolean
  /** The parameter grid of the Lifeguard experiments. */
  readonly grid: GridName
  readonly jobs: number
  readonly overload: OverloadOptions
  readonly peers: PeerOptions
}

export type Command =
  | { readonly do: 'help' }
  | { readonly do: 'run'; readonly suites: readonly string[]; readonly options: BenchOptions; readonly json: boolean }
  | {
      readonly do: 'compare'
      readonly files: readonly [string, string]
      readonly margin: number
      readonly json: boolean
    }
  | {
      readonly do: 'probe'
      readonly seeds: readonly string[]
      readonly cluster: string
      readonly json: boolean
      readonly repeats: number
      readonly profile: Profile
    }

const NODES_MAX = 100

export const OPTIONS_HELP: string = `  --quick            use few repeats and small clusters (under 90 s)
  --nodes N          number of processes in a real cluster (default 30, at most ${NODES_MAX})
  --simulated N      mass-start: number of nodes (default 100; 1,000 take hours per seed)
  --profile P        lan, wan or local (default lan)
  --seed N           random seed of the simulations (default 1)
  --repeats N        repeats of each scenario, within the suite's time budget (default 5; --quick 2)
  --patient          ignore the time budgets and run all repeats and simulations
  --json             print only the result or the comparison, as JSON
  --handicap-us N    add N us of CPU time to every handler, to check that --compare detects it
  --sub 24|96        lifeguard: runs per detector (default 24 if the suite is named, otherwise 1)
  --full             lifeguard: run the paper's whole grid
  --jobs N           number of simulation processes (default one per core); overload: 1 runs one cell at a time
  --system A,B       overload: shoal, http (default both)
  --handler A,B      overload: cpu, await-cpu, pool (default all)
  --load N,N         overload: multiples of the capacity (default 1.3,3,10; --quick 3)
  --callers N,N      overload: numbers of callers (default 2,200; --quick 2)
  --instances N,N    overload: numbers of instances (default 1,3; --quick 1)
  --callers-from D   overload: the callers use the built checkout in directory D, to measure mixed versions
  --instances-from D overload: the instances use the built checkout in directory D
${PEER_HELP}

npm run bench -- --compare a.json b.json [--margin 10]
                     compare two results, with confidence intervals; exits with 1 if a metric regressed
npm run bench -- --seeds host:port,... [--cluster NAME] [--repeats N]
                     measure a running cluster (NAME defaults to SHOAL_CLUSTER; keys come from SHOAL_KEYS)
`

/** Throws a usage error that explains the fix if the arguments are invalid. */
export function parseCommandLine(
  args: readonly string[],
  known: readonly string[],
  standard: (quick: boolean) => readonly string[],
): Command {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      nodes: { type: 'string' },
      simulated: { type: 'string' },
      profile: { type: 'string' },
      seed: { type: 'string' },
      repeats: { type: 'string' },
      'handicap-us': { type: 'string' },
      sub: { type: 'string' },
      jobs: { type: 'string' },
      system: { type: 'string' },
      handler: { type: 'string' },
      load: { type: 'string' },
      callers: { type: 'string' },
      instances: { type: 'string' },
      'callers-from': { type: 'string' },
      'instances-from': { type: 'string' },
      only: { type: 'string' },
      with: { type: 'string' },
      seconds: { type: 'string' },
      install: { type: 'boolean' },
      unpinned: { type: 'boolean' },
      margin: { type: 'string' },
      seeds: { type: 'string' },
      cluster: { type: 'string' },
      quick: { type: 'boolean', default: false },
      full: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      patient: { type: 'boolean', default: false },
      compare: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  const { quick, json } = values
  const profile = checkProfile(values.profile ?? 'lan')
  if (values.help) return { do: 'help' }
  if (values.compare) {
    const [before, after, ...more] = positionals
    if (before === undefined || after === undefined || more.length > 0) throw new Error('--compare takes two files')
    return { do: 'compare', files: [before, after], margin: integer('margin', values.margin, 10, 0) / 100, json }
  }
  const repeats = integer('repeats', values.repeats, quick ? 2 : 5)
  if (values.seeds !== undefined) {
    const cluster = values.cluster ?? process.env['SHOAL_CLUSTER'] ?? ''
    return { do: 'probe', seeds: values.seeds.split(',').map((seed) => seed.trim()), cluster, json, repeats, profile }
  }
  const unknown = positionals.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`unknown suite '${unknown}'; the suites are ${known.join(', ')}`)
  const nodes = integer('nodes', values.nodes, quick ? 10 : 30)
  if (nodes < 3 || nodes > NODES_MAX) throw new Error(`--nodes ${nodes} must be 3 to ${NODES_MAX}`)
  const options: BenchOptions = {
    quick,
    nodes,
    simulated: integer('simulated', values.simulated, quick ? 40 : 100, 3),
    profile,
    seed: integer('seed', values.seed, 1, 0),
    repeats,
    handicapUs: integer('handicap-us', values['handicap-us'], 0, 0),
    patient: values.patient,
    grid: checkGrid(values.full ? 'full' : values.sub, positionals.includes('lifeguard') ? '24' : 'small'),
    jobs: integer('jobs', values.jobs, availableParallelism()),
    overload: parseOverloadOptions(values, quick),
    peers: parsePeerOptions(values),
  }
  return { do: 'run', suites: positionals.length === 0 ? standard(quick) : [...new Set(positionals)], options, json }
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

/** The caller passes a larger default grid when the `lifeguard` suite is requested by name. */
function checkGrid(text: string | undefined, fallback: GridName): GridName {
  if (text === undefined) return fallback
  if (text === '24' || text === '96' || text === 'full') return text
  throw new Error(`--sub ${text} must be 24 or 96`)
}
