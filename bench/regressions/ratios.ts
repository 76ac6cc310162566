/** Turns the CPU times of the rounds into ratios, judges them by the control, and renders the table. */
import { quantile, summarize } from '../lib/statistics.ts'
import { formatNumber, renderTable } from '../lib/table.ts'

/** The microseconds of CPU time for one operation in one round. `control` is a second run of the release. */
export type Round = Readonly<Record<'tree' | 'release' | 'control', number>>

export interface Ratios {
  readonly name: string
  readonly treeUs: number
  readonly releaseUs: number
  /** The working tree against the release. */
  readonly ratio: Range
  /** The release against itself. */
  readonly control: Range
  /** The factor by which the control differs from 1, in either direction, at most in three of four rounds. */
  readonly spread: number
  readonly verdict: 'slower' | 'faster' | 'within spread'
}

interface Range {
  readonly median: number
  readonly min: number
  readonly max: number
}

/** The spread leaves out the control's worst rounds, because one disturbed round would otherwise hide any slowdown. */
const SPREAD_QUANTILE = 0.75

export const TARGETS_AGAINST = '2.0.0'
/** The highest ratio to that release, by the name of the measurement. */
const TARGETS: Readonly<Record<string, number>> = { production: 0.95, local: 0.5, 'local-rows': 0.5 }

/** Describes each measurement whose median ratio is above its target. */
export function missedTargets(all: readonly Ratios[]): string[] {
  return all
    .filter(({ name, ratio }) => ratio.median > (TARGETS[name] ?? Number.POSITIVE_INFINITY))
    .map(({ name, ratio }) => `${name}: the ratio is ${ratio.median.toFixed(2)} (target: at most ${TARGETS[name]})`)
}

export function ratiosOf(name: string, rounds: readonly Round[]): Ratios {
  const rangeOf = (read: (round: Round) => number): Range => {
    const { median, min, max } = summarize(rounds.map(read))
    return { median, min, max }
  }
  const ratio = rangeOf(({ tree, release }) => tree / release)
  const factors = rounds.map(({ control, release }) => Math.max(control / release, release / control))
  const spread = quantile(
    factors.sort((a, b) => a - b),
    SPREAD_QUANTILE,
  )
  return {
    name,
    treeUs: rangeOf(({ tree }) => tree).median,
    releaseUs: rangeOf(({ release }) => release).median,
    ratio,
    control: rangeOf(({ control, release }) => control / release),
    spread,
    verdict: verdictOf(ratio.median, spread),
  }
}

function verdictOf(ratio: number, spread: number): Ratios['verdict'] {
  if (ratio > spread) return 'slower'
  return ratio < 1 / spread ? 'faster' : 'within spread'
}

export function renderRatios(all: readonly Ratios[]): string {
  const cellsOf = ({ median, min, max }: Range) => [median.toFixed(2), `${min.toFixed(2)} to ${max.toFixed(2)}`]
  return renderTable(
    ['measurement', 'tree (us)', 'release (us)', 'ratio', 'range', 'control', 'range', 'spread', 'verdict'],
    all.map(({ name, treeUs, releaseUs, ratio, control, spread, verdict }) => [
      name,
      formatNumber(treeUs),
      formatNumber(releaseUs),
      ...cellsOf(ratio),
      ...cellsOf(control),
      `${((spread - 1) * 100).toFixed(0)} %`,
      verdict,
    ]),
  )
}
