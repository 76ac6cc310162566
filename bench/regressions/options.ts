/** Parses and validates the command line of `npm run bench -- regressions`. */
import { parseArgs } from 'node:util'
import { LATEST_RELEASE, nameOf } from '../../harness/releases.ts'
import { DOCUMENTS, MEASUREMENTS, type Measurement } from './measurements.ts'
import { TARGETS_AGAINST } from './ratios.ts'

export interface RegressionOptions {
  /** A released version or a commit. */
  readonly against: string
  readonly measurements: readonly Measurement[]
  readonly rounds: number
  readonly isPinned: boolean
  readonly quick: boolean
  readonly check: boolean
  readonly json: boolean
  readonly help: boolean
}

const ROUNDS = { least: 20, usual: 24, quick: 2 } as const

export const REGRESSIONS_HELP: string = `npm run bench -- regressions [options]

Compares the CPU time of the working tree with a release, beside a control of that release against itself.

Options:
  --against VERSION  the version or commit to compare with (default ${LATEST_RELEASE}, the latest release)
  --only A,B         the measurements to run (default all); 'documents' selects every kind of document
  --rounds N         the number of rounds (default ${ROUNDS.usual}; at least ${ROUNDS.least})
  --unpinned         use all cores; by default, all processes share one core
  --quick            only check that the measurements run, with ${ROUNDS.quick} rounds and no warm-up
  --check            exit with 1 if a ratio to ${TARGETS_AGAINST} misses its target
  --json             print the result as JSON

Measurements:
${MEASUREMENTS.map(({ name }) => `  ${name}`).join('\n')}`

/** Throws a usage error that explains the fix if the arguments are invalid. */
export function parseRegressionOptions(args: readonly string[]): RegressionOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: { type: 'string', default: LATEST_RELEASE },
      only: { type: 'string' },
      rounds: { type: 'string' },
      unpinned: { type: 'boolean', default: false },
      quick: { type: 'boolean', default: false },
      check: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  const { against, only, unpinned, quick, check, json, help } = values
  if (check && (quick || nameOf(against) !== TARGETS_AGAINST))
    throw new Error(`--check has targets only against ${TARGETS_AGAINST}, and not with --quick`)
  const least = quick ? 1 : ROUNDS.least
  const rounds = Number(values.rounds ?? (quick ? ROUNDS.quick : ROUNDS.usual))
  if (!Number.isInteger(rounds) || rounds < least)
    throw new Error(`--rounds ${values.rounds} must be an integer of at least ${least}`)
  const measurements = only === undefined ? MEASUREMENTS : [...new Set(only.split(',').flatMap(measurementsNamed))]
  return { against: nameOf(against), measurements, rounds, isPinned: !unpinned, quick, check, json, help }
}

function measurementsNamed(text: string): readonly Measurement[] {
  const wanted = text.trim().toLowerCase()
  const found = wanted === 'documents' ? DOCUMENTS : MEASUREMENTS.filter(({ name }) => name === wanted)
  if (found.length > 0) return found
  throw new Error(`--only '${text}' must be one of ${MEASUREMENTS.map(({ name }) => name).join(', ')} or documents`)
}
