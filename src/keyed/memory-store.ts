/** The store for tests. It holds JSON text, as a database does. */
import type { DueRow, KeyedStore, SavedRow } from './store.js'

/** Keeps state in the memory of this process, which loses it on exit. In a test, pass one such store to all nodes. */
export function memoryStore(): Required<KeyedStore> {
  const rows = new Map<string, SavedRow>()

  function dueRows(now: number, kind: 'live' | 'deleted'): DueRow[] {
    const found: DueRow[] = []
    for (const [key, { json, dueAt, alarms }] of rows)
      if (dueAt !== null && dueAt <= now && (json === null) === (kind === 'deleted')) found.push({ key, dueAt, alarms })
    return found
  }

  return {
    load: (key) => rows.get(key),
    save(key, next, previous) {
      const row = rows.get(key)
      const isCurrent = row?.version === previous?.version && (row?.json === null) === (previous?.json === null)
      if (isCurrent) rows.set(key, next)
      return isCurrent
    },
    due: (now, limit, after) =>
      dueRows(now, 'live')
        .filter((row) => after === undefined || compare(row, after) > 0)
        .sort(compare)
        .slice(0, limit),
    purge(now) {
      const expired = dueRows(now, 'deleted')
      for (const { key } of expired) rows.delete(key)
      return expired.length
    },
  }
}

function compare(a: Omit<DueRow, 'alarms'>, b: Omit<DueRow, 'alarms'>): number {
  return a.dueAt - b.dueAt || Number(a.key > b.key) - Number(a.key < b.key)
}
