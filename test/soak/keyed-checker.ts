/** Judges the alarms and deletions of a soak against the history of the database, and counts its shared feeds. */
import type { Check } from './checker.ts'
import type { TimedEntry } from './journal.ts'
import { type History, savedReminders } from './reminder-store.ts'

export function checkKeyed(entries: readonly TimedEntry[], histories: readonly History[]): Check[] {
  const runs = entries.filter((entry) => entry.type === 'reminded')
  const reminded = new Set(runs.map(({ id }) => id))
  return [
    {
      rule: 'Every saved alarm ran',
      violations: savedReminders(histories)
        .filter((id) => !reminded.has(id))
        .map((id) => `alarm ${id} never ran`),
    },
    {
      rule: 'No alarm ran early',
      violations: runs
        .filter(({ at, dueAt }) => at < dueAt)
        .map(({ id, at, dueAt }) => `alarm ${id} ran ${dueAt - at} ms early`),
    },
    { rule: 'Every deletion agrees with the database', violations: wrongDeletions(entries, histories) },
    {
      rule: 'Alarms ran, keys were deleted, and feeds were shared',
      violations: Object.entries(keyedCounts(entries, histories))
        .filter(([, count]) => count === 0)
        .map(([title]) => `${title}: 0`),
    },
  ]
}

/** Counts what must have happened for the rules to mean anything. */
export function keyedCounts(entries: readonly TimedEntry[], histories: readonly History[]): Record<string, number> {
  const views = entries.filter((entry) => entry.type === 'viewed')
  const repeats = (values: readonly string[]): number => values.length - new Set(values).size
  const recreated = histories.flatMap((history) =>
    history.filter((list, index) => list !== null && history[index - 1] === null),
  )
  return {
    'Runs of alarms': entries.filter(({ type }) => type === 'reminded').length,
    'Deleted keys that were created again': recreated.length,
    'Viewers that shared the call of another viewer': repeats(views.map(({ call }) => call)),
    'Times that a viewer stayed connected while its call was repeated': repeats(views.map(({ id }) => id)),
  }
}

function wrongDeletions(entries: readonly TimedEntry[], histories: readonly History[]): string[] {
  const violations: string[] = []
  const erased = new Set<string>()
  for (const history of histories) {
    for (const [index, list] of history.entries()) {
      const previous = history[index - 1]
      if (list?.id === previous?.id) continue
      // A deletion and the next update can share a save, which leaves no deleted row.
      if (previous) erased.add(previous.id)
      if (list && erased.has(list.id)) violations.push(`list ${list.id} came back after its deletion`)
    }
  }
  const refused = new Set(
    entries.flatMap((entry) => (entry.type === 'answered' && entry.outcome === 'no' ? entry.id : [])),
  )
  const requested = new Set(
    entries.flatMap((entry) => (entry.type === 'erasing' && !refused.has(entry.id) ? entry.list : [])),
  )
  for (const list of erased) {
    if (!requested.has(list)) violations.push(`list ${list} is gone, but no deletion can have erased it`)
  }
  for (const { list } of entries.filter((entry) => entry.type === 'erased')) {
    if (!erased.delete(list)) violations.push(`list ${list} was reported as erased more often than it was erased`)
  }
  return violations
}
