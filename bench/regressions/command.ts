/**
 * Runs `npm run bench -- regressions`. The working tree, a release and a control take short turns, so that the values
 * in a ratio are measured under the same conditions. The control is the release again, in processes of its own.
 */
import { randomBytes } from 'node:crypto'
import { pathToFileURL } from 'node:url'
import type { ProcessOwner } from '../../harness/process.ts'
import { commitOf, isInHistory } from '../../harness/releases.ts'
import { nodeProgram } from '../lib/call-peers.ts'
import { PeerProcesses } from '../lib/line-process.ts'
import { writeCertificates } from '../lib/peer-certificates.ts'
import { pinnableCore, pinnedTo } from '../lib/pinning.ts'
import { type Build, buildCommit, buildWorkingTree } from './build.ts'
import type { Measurement, Side } from './measurements.ts'
import { parseRegressionOptions, REGRESSIONS_HELP, type RegressionOptions } from './options.ts'
import { missedTargets, type Ratios, type Round, ratiosOf, renderRatios } from './ratios.ts'

type SideName = keyof Round
type Sides = Record<SideName, Side>

/** Each side runs first, second and last equally often, and follows each other side equally often. */
const ORDERS: readonly (readonly SideName[])[] = [
  ['tree', 'release', 'control'],
  ['tree', 'control', 'release'],
  ['control', 'tree', 'release'],
  ['control', 'release', 'tree'],
  ['release', 'control', 'tree'],
  ['release', 'tree', 'control'],
]
/** V8 optimizes each process a little differently. More rounds only average that out if they use other processes. */
const ROUNDS_PER_START = 24

/** Resolves with the output and the exit code, which is 1 after a failure or a missed target. Throws a usage error. */
export async function runRegressions(
  args: readonly string[],
  owner: ProcessOwner,
): Promise<{ text: string; code: number }> {
  const options = parseRegressionOptions(args)
  if (options.help) return { text: REGRESSIONS_HELP, code: 0 }
  const { against, rounds, quick } = options
  if (!isInHistory(against)) {
    throw new Error(
      `the git history has no version or commit '${against}' with the source of shoal; check the name, ` +
        "and run this command in a git clone with the full history ('git fetch --unshallow' completes a shallow clone)",
    )
  }
  const processes = new PeerProcesses(owner)
  const sidesByLoader = await buildSides(options, owner, processes)
  const results: Ratios[] = []
  const failures: string[] = []
  for (const measurement of options.measurements) {
    process.stderr.write(`Measuring ${measurement.name}\n`)
    const sides = sidesByLoader[measurement.loader ?? 'import']
    try {
      results.push(ratiosOf(measurement.name, await runRounds(measurement, rounds, sides, processes)))
    } catch (error) {
      failures.push(`${measurement.name} failed: ${error instanceof Error ? error.message : String(error)}`)
    }
  }
  if (options.check) failures.push(...missedTargets(results))
  const code = failures.length > 0 ? 1 : 0
  const { node } = process.versions
  if (options.json)
    return {
      text: JSON.stringify({ against, commit: commitOf(against), node, rounds, quick, results, failures }),
      code,
    }
  const title = `CPU time of the working tree against ${against}, median of ${rounds} rounds, on Node.js ${node}`
  const notes = quick ? ['With --quick, the ratios are unreliable.'] : []
  return { text: [title, renderRatios(results), ...notes, ...failures].join('\n\n'), code }
}

async function buildSides(
  { against, quick, isPinned }: RegressionOptions,
  owner: ProcessOwner,
  processes: PeerProcesses,
): Promise<Record<keyof Build, Sides>> {
  const core = isPinned ? pinnableCore() : undefined
  const production = { BENCH_CERTIFICATES: writeCertificates(owner.createFolder()) }
  const sideOf = (entry: string): Side => {
    const env = {
      BENCH_SHOAL_ENTRY: pathToFileURL(entry).href,
      BENCH_SHOAL_CLUSTER: randomBytes(6).toString('hex'),
    }
    return {
      quick,
      start: (program, profile) => {
        const launch = { ...nodeProgram(`shoal/${program}`), env: { ...env, ...(profile && production) } }
        return processes.start(pinnedTo(core, launch))
      },
    }
  }
  const tree = await buildWorkingTree(owner.createFolder())
  const release = await buildCommit(commitOf(against), owner.createFolder())
  const sidesOf = (loader: keyof Build): Sides => ({
    tree: sideOf(tree[loader]),
    release: sideOf(release[loader]),
    control: sideOf(release[loader]),
  })
  return { import: sidesOf('import'), require: sidesOf('require') }
}

async function runRounds(
  { prepare }: Measurement,
  count: number,
  sides: Sides,
  processes: PeerProcesses,
): Promise<Round[]> {
  const rounds: Round[] = []
  while (rounds.length < count) {
    try {
      // The sides warm up at the same time, so that none of them is idle for long before its first turn.
      const [tree, release, control] = await Promise.all([
        prepare(sides.tree),
        prepare(sides.release),
        prepare(sides.control),
      ])
      const turns = { tree, release, control }
      do {
        const round = { tree: 0, release: 0, control: 0 }
        for (const side of ORDERS[rounds.length % ORDERS.length] ?? []) round[side] = await turns[side]()
        rounds.push(round)
      } while (rounds.length < count && rounds.length % ROUNDS_PER_START !== 0)
    } finally {
      await processes.endAll()
    }
  }
  return rounds
}
