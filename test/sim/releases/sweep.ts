/** Runs seeds on the release and on the candidate, applies the exclusions, and adds up the results. */
import type { Build } from './builds.ts'
import { compareRuns } from './compare.ts'
import { EXCLUSIONS } from './exclusions.ts'
import { featuresOf } from './features.ts'
import { generateProgram } from './generate.ts'
import { runProgram } from './run.ts'

/** The findings of one kind in one activity. */
export interface Regression {
  readonly seed: number
  readonly release: string
  /** The kind of the findings and of the operation, such as `lost (event)`. */
  readonly title: string
  /** The name of the exclusion that matches. */
  readonly exclusion?: string | undefined
  readonly details: string[]
}

export class Sweep {
  /** Includes the excluded regressions. */
  readonly regressions: Regression[] = []
  /** How often the release used each feature with success. */
  readonly features: Map<string, number> = new Map()
  /** Operations that failed on the release, by error code. They cannot be compared, so they should be rare. */
  readonly releaseFailures: Map<string, number> = new Map()
  readonly #release: Build
  readonly #candidate: Build

  constructor(release: Build, candidate: Build) {
    this.#release = release
    this.#candidate = candidate
  }

  /** Returns the regressions of this seed. Throws if the program crashes on the release, because it then proves nothing. */
  async runSeed(seed: number): Promise<Regression[]> {
    const program = generateProgram(seed)
    const after = await runProgram(this.#candidate.shoal, program)
    const before = await runProgram(this.#release.shoal, program)
    const release = this.#release.name
    if (before.crashes.length > 0) throw new Error(`seed ${seed} crashes on ${release}: ${before.crashes[0]}`)
    for (const name of featuresOf(program, before)) increment(this.features, name)
    for (const { failure } of before.byId.values()) {
      if (failure !== undefined) increment(this.releaseFailures, failure.code)
    }

    const regressions = new Map<string, Regression>()
    for (const finding of compareRuns(before, after, program.networkLatencyMs)) {
      const activity = finding.activity === undefined ? undefined : program.activities[finding.activity]
      const title = activity === undefined ? finding.kind : `${finding.kind} (${activity.operation.kind})`
      const exclusion = EXCLUSIONS.find(({ matches }) => matches(finding))?.name
      const key = [finding.activity, title, exclusion].join()
      if (!regressions.has(key)) regressions.set(key, { seed, release, title, exclusion, details: [] })
      regressions.get(key)?.details.push(finding.detail)
    }
    this.regressions.push(...regressions.values())
    return [...regressions.values()]
  }

  /** Returns the regressions that no exclusion covers. */
  rejected(): Regression[] {
    return this.regressions.filter(({ exclusion }) => exclusion === undefined)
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
