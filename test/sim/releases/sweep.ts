/** Runs seeds on the releases and on the candidate, applies the exclusions, and adds up the results. */
import type { Build } from './builds.js'
import { compareRuns, type Finding } from './compare.js'
import { EXCLUSIONS } from './exclusions.js'
import { featuresOf } from './features.js'
import { generateProgram } from './generate.js'
import { runProgram } from './run.js'

/** The findings of one kind in one activity. */
export interface Regression {
  readonly seed: number
  readonly release: string
  /** The kind of the findings and of the operation, such as `lost (event)`. */
  readonly title: string
  /** The name of the exclusion that matches. */
  readonly exclusion: string | undefined
  readonly details: string[]
}

export class Sweep {
  /** Includes the excluded regressions. */
  readonly regressions: Regression[] = []
  /** How often the first release used each feature with success. */
  readonly features: Map<string, number> = new Map()
  /** Operations that failed on a release, by error code. They cannot be compared, so they should be rare. */
  readonly releaseFailures: Map<string, number> = new Map()
  readonly #releases: readonly Build[]
  readonly #candidate: Build
  #batches = 0

  constructor(releases: readonly Build[], candidate: Build) {
    this.#releases = releases
    this.#candidate = candidate
  }

  /** Returns the regressions of this seed. Throws if the program crashes on a release, because it then proves nothing. */
  async runSeed(seed: number): Promise<Regression[]> {
    const program = generateProgram(seed)
    if (program.activities.some(({ operation }) => operation.kind === 'batch call')) this.#batches++
    const after = await runProgram(this.#candidate.shoal, program)
    const regressions = new Map<string, Regression>()

    function addFinding(release: string, finding: Finding): void {
      const activity = finding.activity === undefined ? undefined : program.activities[finding.activity]
      const title = activity === undefined ? finding.kind : `${finding.kind} (${activity.operation.kind})`
      const exclusion = EXCLUSIONS.find(({ matches }) => matches(finding, activity, program, release))?.name
      const key = [release, finding.activity, title, exclusion].join()
      if (!regressions.has(key)) regressions.set(key, { seed, release, title, exclusion, details: [] })
      regressions.get(key)?.details.push(finding.detail)
    }

    for (const release of this.#releases) {
      const before = await runProgram(release.shoal, program)
      if (before.crashes.length > 0) throw new Error(`seed ${seed} crashes on ${release.name}: ${before.crashes[0]}`)
      if (release === this.#releases[0]) for (const name of featuresOf(program, before)) increment(this.features, name)
      for (const { failure } of before.byId.values()) {
        if (failure !== undefined) increment(this.releaseFailures, `${release.name}: ${failure.code}`)
      }
      for (const finding of compareRuns(before, after, program.networkLatencyMs)) addFinding(release.name, finding)
    }
    this.regressions.push(...regressions.values())
    return [...regressions.values()]
  }

  /** Returns the regressions that no exclusion covers, and those of an exclusion that too many seeds needed. */
  rejected(): Regression[] {
    const exceeded = EXCLUSIONS.filter(({ name, shareOfBatchesMax }) => {
      const seeds = new Set(this.regressions.filter(({ exclusion }) => exclusion === name).map(({ seed }) => seed))
      return shareOfBatchesMax !== undefined && seeds.size > Math.round(shareOfBatchesMax * this.#batches)
    }).map(({ name }) => name)
    return this.regressions.filter(({ exclusion }) => exclusion === undefined || exceeded.includes(exclusion))
  }
}

export function describeRegression({ seed, release, title, details }: Regression): string {
  return `seed ${seed}, compared with ${release}: ${details.length} × ${title}, such as ${details[0]}`
}

export function countSeeds(regressions: readonly Regression[]): number {
  return new Set(regressions.map(({ seed }) => seed)).size
}

export function increment(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1)
}
