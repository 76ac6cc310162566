/**
 * Serializes the copy of a result that is committed beside the charts. The copy keeps every sample. It omits free text,
 * because error messages and options can contain the paths, users and hosts of the machine.
 */
import type { Result } from './result.ts'

/** Matches the notes in which the `peers` suite lists the versions of the other systems. */
const VERSION_NOTE = /^\* [\w-]+: /
const OPTIONS = ['quick', 'nodes', 'profile', 'seed', 'repeats', 'explicit', 'jobs', 'peers', 'productionDocuments']
const DIGITS = 5

/** Returns JSON that `parseResult` reads, with one metric per line. */
export function publishedJson(result: Result): string {
  const { format, version, environment, options, seconds, complete, suites, figures, misses } = result
  const head: Omit<Result, 'figures'> = {
    format,
    version,
    environment,
    seconds,
    complete,
    options: Object.fromEntries(OPTIONS.map((name) => [name, options[name]])),
    suites: suites.map((suite) => ({ ...suite, notes: suite.notes.filter((note) => VERSION_NOTE.test(note)) })),
    charts: [],
    misses: misses.map((miss) => `${miss.split(':')[0]}: a check failed`),
  }
  return `${compact(head).slice(0, -1)},"figures":[\n${figures.map(compact).join(',\n')}\n]}\n`
}

function compact(value: object): string {
  return JSON.stringify(value, (_key, item: unknown) =>
    typeof item === 'number' && !Number.isInteger(item) ? Number(item.toPrecision(DIGITS)) : item,
  )
}
