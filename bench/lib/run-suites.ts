/**
 * Runs suites one after another and collects their results. A failing suite is reported, and the next suite still runs.
 * An interrupt ends the run with the results so far.
 */

import type { ProcessOwner } from '../../harness/process.ts'
import { sanitize } from '../../src/cli/text.ts'
import {
  type Chart,
  type Metric,
  metricId,
  RESULT_FORMAT,
  RESULT_VERSION,
  type Result,
  type SuiteReport,
} from '../report/result.ts'
import { readEnvironment } from './environment.ts'
import { type BenchOptions, hasTimeBudget } from './options.ts'
import { type ProgramName, sourceOf } from './program.ts'
import { Progress } from './progress.ts'
import type { Bench, Sample, Suite } from './suite.ts'

type Collected = Metric & { readonly values: number[] }

export async function runSuites(
  suites: readonly Suite[],
  options: BenchOptions,
  owner: ProcessOwner,
  interrupted: AbortSignal,
): Promise<Result> {
  const startedAt = performance.now()
  const environment = readEnvironment()
  const plan = suites.map((suite) => ({ name: suite.name, ...suite.plan(options) }))
  const progress = new Progress(plan)
  const collection = new Collection()
  const programs = new Map<ProgramName, Promise<string>>()
  const program = (entry: ProgramName): Promise<string> => {
    const made = programs.get(entry) ?? owner.bundle(sourceOf(entry))
    programs.set(entry, made)
    return made
  }
  const reports: SuiteReport[] = []
  for (const [index, suite] of suites.entries()) {
    if (interrupted.aborted) break
    progress.begin()
    const begunAt = performance.now()
    const lateAt = begunAt + (plan[index]?.seconds ?? 0) * 1_000
    const notes: string[] = []
    const finishers: (() => void | Promise<void>)[] = []
    const collected = collection.for(suite.name)
    // An interrupt kills the suite's processes and leaves its samples incomplete, so later failures are not findings.
    const miss = (what: string): void => (interrupted.aborted ? undefined : collected.miss(what))
    const bench: Bench = {
      ...collected,
      miss,
      missTarget: (what) => (options.check ? miss(what) : undefined),
      options,
      owner,
      program,
      isOverBudget: () => hasTimeBudget(options) && performance.now() >= lateAt,
      step: (what) => {
        interrupted.throwIfAborted()
        progress.step(what)
      },
      atEnd: (finish) => void finishers.push(finish),
      note: (line) => void notes.push(line),
      attempt: (what, part) =>
        part().catch((error: unknown) => {
          if (interrupted.aborted) throw error
          miss(`${what} failed: ${messageOf(error)}`)
        }),
    }
    const complete = await runOne(suite, bench, interrupted)
    for (const finish of finishers) {
      try {
        await finish()
      } catch (error) {
        collected.miss(`could not finish its report: ${messageOf(error)}`)
      }
    }
    const seconds = (performance.now() - begunAt) / 1_000
    reports.push({ name: suite.name, seconds, complete, notes, ownTables: suite.ownTables === true })
  }
  progress.end()
  return {
    format: RESULT_FORMAT,
    version: RESULT_VERSION,
    environment,
    options: Object.assign({}, options, ...suites.map((suite) => suite.options ?? {})),
    seconds: (performance.now() - startedAt) / 1_000,
    complete: !interrupted.aborted,
    suites: reports,
    ...collection.parts(),
  }
}

async function runOne(suite: Suite, bench: Bench, interrupted: AbortSignal): Promise<boolean> {
  const stopped = new Promise<false>((resolve) =>
    interrupted.addEventListener('abort', () => resolve(false), { once: true }),
  )
  const ran = suite.run(bench).then(
    () => true,
    (error: unknown) => {
      bench.miss(`stopped early: ${messageOf(error)}`)
      return false
    },
  )
  return Promise.race([ran, stopped])
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

class Collection {
  readonly #metrics = new Map<string, Collected>()
  readonly #charts: Chart[] = []
  readonly #misses: string[] = []

  for(suite: string): Pick<Bench, 'record' | 'chart' | 'miss'> {
    return {
      record: ({ value, ...key }: Sample) => {
        const figure: Collected = { suite, ...key, row: sanitize(key.row), values: [] }
        const id = metricId(figure)
        const known = this.#metrics.get(id) ?? figure
        this.#metrics.set(id, known)
        known.values.push(value)
      },
      chart: (chart) => void this.#charts.push({ suite, ...chart }),
      miss: (what) => void this.#misses.push(`${suite}: ${what.split('\n').map(sanitize).join('\n')}`),
    }
  }

  parts(): Pick<Result, 'figures' | 'charts' | 'misses'> {
    return { figures: [...this.#metrics.values()], charts: this.#charts, misses: this.#misses }
  }
}
