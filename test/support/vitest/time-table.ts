/** Describes where the time of a test run went. */
import { relative } from 'node:path'

export interface FileTime {
  readonly group: string
  readonly path: string
  readonly startedAt: number
  readonly endedAt: number
}

const SLOWEST_FILES = 20

/** Returns the elapsed time of each group, and the slowest files. The files of a group run in parallel. */
export function timeTable(files: readonly FileTime[]): string {
  const groups = [...new Set(files.map(({ group }) => group))].map((name) => {
    const own = files.filter(({ group }) => group === name)
    const ms = Math.max(...own.map(({ endedAt }) => endedAt)) - Math.min(...own.map(({ startedAt }) => startedAt))
    return row(ms, `${name || 'all'} (${own.length} files)`)
  })
  const slowest = files
    .map(({ path, startedAt, endedAt }) => ({ path, ms: endedAt - startedAt }))
    .sort((a, b) => b.ms - a.ms)
    .slice(0, SLOWEST_FILES)
    .map(({ path, ms }) => row(ms, relative('.', path)))
  return ['Time of each group:', ...groups, 'Slowest files:', ...slowest].join('\n')
}

function row(ms: number, name: string): string {
  return `${(ms / 1_000).toFixed(0).padStart(6)} s  ${name}`
}
