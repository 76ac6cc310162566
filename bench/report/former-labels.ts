/** Translates the labels in result files of earlier versions, so that `--compare` still matches their metrics. */

const SUITES: ReadonlyMap<string, string> = new Map([
  ['crowd', 'mass-start'],
  ['edge', 'gateway'],
])

/** Each replacement applies to the table, the row and the column of a metric. */
const REPLACEMENTS: readonly (readonly [former: RegExp, current: string])[] = [
  [/until all know all$/, 'until convergence'],
  [/^cut off/, 'host unreachable'],
  [/^SIGSTOP/, 'freeze'],
  [/^sightings$/, 'dead events'],
  [/ is silent:/, ' is frozen:'],
  [/stands still/, 'is blocked for'],
  [/^all well$/, 'all healthy'],
  [/^well$/, 'healthy'],
  [/^Views of processes that lived$/, 'Events about live processes'],
  [/\bheard\b/, 'received'],
  [/ \(target: at (most|least) [\d.]+\)$/, ''],
]

export function withCurrentLabels<M extends Readonly<Record<'suite' | 'table' | 'row' | 'column', string>>>(
  metric: M,
): M {
  const { suite, table, row, column } = metric
  return {
    ...metric,
    suite: SUITES.get(suite) ?? suite,
    table: translate(table),
    row: translate(row),
    column: translate(column),
  }
}

function translate(label: string): string {
  return REPLACEMENTS.reduce((text, [former, current]) => text.replace(former, current), label)
}
