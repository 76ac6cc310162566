/** Runs programs with faults on the releases and on the candidate, applies the exclusions, and adds up the results. */
import type { Build } from '../builds.js'
import { countSeeds, increment, type Regression } from '../sweep.js'
import { type ComparedRuns, type Difference, findDifference, type Metric, metricsOf, type Runs } from './compare.js'
import { FAULT_EXCLUSIONS } from './exclusions.js'
import { generateFaultProgram } from './generate.js'
import { type CallOutcome, type FaultProgram, featuresOf, type RunResult } from './program.js'
import { runFaultProgram } from './run.js'

/** A share says little about a few seeds, so a shorter sweep has the bounds of this many seeds. */
const SEEDS_MIN = 100

export class FaultSweep {
  /** Includes the excluded regressions. */
  readonly regressions: Regression[] = []
  /** How many programs had each feature. */
  readonly features: Map<string, number> = new Map()
  readonly #releases: readonly Build[]
  readonly #candidate: Build
  #seeds = 0

  constructor(releases: readonly Build[], candidate: Build) {
    this.#releases = releases
    this.#candidate = candidate
  }

  /** Returns the regressions of this seed. */
  async runSeed(seed: number): Promise<Regression[]> {
    const program = generateFaultProgram(seed)
    this.#seeds++
    for (const name of featuresOf(program)) increment(this.features, name)
    const candidate = runsOf(this.#candidate, program, 0)
    const regressions: Regression[] = []
    for (const release of this.#releases) {
      // A build that is compared with itself gets other random numbers, and shows what chance alone does.
      const variant = release.name === this.#candidate.name ? 1 : 0
      const runs = { candidate, release: runsOf(release, program, variant), control: runsOf(release, program, 2) }
      regressions.push(...(await compareBuilds(program, release.name, runs)))
    }
    this.regressions.push(...regressions)
    return regressions
  }

  /** Returns the regressions that no exclusion covers, and those of an exclusion that too many seeds needed. */
  rejected(): Regression[] {
    const exceeded = FAULT_EXCLUSIONS.filter(({ name, shareOfSeedsMax }) => {
      const seeds = countSeeds(this.regressions.filter(({ exclusion }) => exclusion === name))
      return seeds > shareOfSeedsMax * Math.max(SEEDS_MIN, this.#seeds)
    }).map(({ name }) => name)
    return this.regressions.filter(({ exclusion }) => exclusion === undefined || exceeded.includes(exclusion))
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

  function add(kind: string, detail: string, exclusion?: string): void {
    const title = `${kind} (${program.scenario})`
    const key = [title, exclusion].join()
    if (!regressions.has(key)) regressions.set(key, { seed: program.seed, release, title, exclusion, details: [] })
    regressions.get(key)?.details.push(detail)
  }

  /** Returns the first exclusion without whose calls the candidate is not worse. */
  async function findExclusion({ counts }: Metric): Promise<string | undefined> {
    for (const { name, releases, excuses } of FAULT_EXCLUSIONS) {
      if (!releases.includes(release)) continue
      const stillCounts = (call: CallOutcome): boolean => counts(call) && !excuses(call, program)
      if ((await findDifference(runs, stillCounts)) === undefined) return name
    }
    return undefined
  }

  for (const violation of (await runs.candidate(0)).violations) add('violation', violation)
  for (const metric of metricsOf(program)) {
    const difference = await findDifference(runs, metric.counts)
    if (difference !== undefined) add(metric.kind, describe(metric, difference), await findExclusion(metric))
  }
  return [...regressions.values()]
}

function describe({ flow: { method }, period }: Metric, { release, candidate }: Difference): string {
  const range = (counts: readonly number[]): string => `${Math.min(...counts)} to ${Math.max(...counts)}`
  return `${range(candidate)} calls of ${method.service.name}.${method.name} ${period}, instead of ${range(release)}`
}
