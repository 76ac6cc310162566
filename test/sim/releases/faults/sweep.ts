/** Runs programs with faults on the release and on the candidate, and adds up the results. */
import type { Build } from '../builds.ts'
import { increment, type Regression } from '../sweep.ts'
import { type ComparedRuns, type Difference, findDifference, type Metric, metricsOf, type Runs } from './compare.ts'
import { generateFaultProgram } from './generate.ts'
import { type FaultProgram, featuresOf, type RunResult } from './program.ts'
import { runFaultProgram } from './run.ts'

export class FaultSweep {
  readonly regressions: Regression[] = []
  /** How many programs had each feature. */
  readonly features: Map<string, number> = new Map()
  readonly #release: Build
  readonly #candidate: Build

  constructor(release: Build, candidate: Build) {
    this.#release = release
    this.#candidate = candidate
  }

  /** Returns the regressions of this seed. */
  async runSeed(seed: number): Promise<Regression[]> {
    const program = generateFaultProgram(seed)
    for (const name of featuresOf(program)) increment(this.features, name)
    const candidate = runsOf(this.#candidate, program, 0)
    const release = this.#release
    // A build that is compared with itself gets other random numbers, and shows what chance alone does.
    const variant = release.name === this.#candidate.name ? 1 : 0
    const runs = { candidate, release: runsOf(release, program, variant), control: runsOf(release, program, 2) }
    const regressions = await compareBuilds(program, release.name, runs)
    this.regressions.push(...regressions)
    return regressions
  }
}

/** Each `variant` gives the nodes other random numbers. A run starts only when a comparison needs it. */
function runsOf({ shoal }: Build, program: FaultProgram, variant: number): Runs {
  const results: RunResult[] = []
  return async (index) => {
    const traffic = program.seed * 20 + index
    results[index] ??= await runFaultProgram(shoal, program, { traffic, network: traffic + variant * 1e8 })
    return results[index]
  }
}

async function compareBuilds(program: FaultProgram, release: string, runs: ComparedRuns): Promise<Regression[]> {
  const regressions = new Map<string, Regression>()

  function add(kind: string, detail: string): void {
    const title = `${kind} (${program.scenario})`
    if (!regressions.has(title)) regressions.set(title, { seed: program.seed, release, title, details: [] })
    regressions.get(title)?.details.push(detail)
  }

  for (const violation of (await runs.candidate(0)).violations) add('violation', violation)
  for (const metric of metricsOf(program)) {
    const difference = await findDifference(runs, metric.counts)
    if (difference !== undefined) add(metric.kind, describe(metric, difference))
  }
  return [...regressions.values()]
}

function describe({ flow: { method }, period }: Metric, { release, candidate }: Difference): string {
  const range = (counts: readonly number[]): string => `${Math.min(...counts)} to ${Math.max(...counts)}`
  return `${range(candidate)} calls of ${method.service.name}.${method.name} ${period}, instead of ${range(release)}`
}
