/** The store of the soak's alarms and deletions. It purges nothing, so the checker can read every version. */
import type { Random } from '../../src/base/random.ts'
import type { KeyedStore, SavedRow } from '../../src/keyed/index.ts'
import { Database, unreliably } from './database.ts'

/** The keys never change, so that each key is deleted and created many times. They are in ascending order. */
export const REMINDER_KEYS: readonly string[] = [...'abcdefghijklmnop']
const TABLE = 'reminders'

export interface Reminder {
  readonly id: string
  readonly dueAt: number
}

export interface ReminderList {
  /** The ID of the reminder that created the list. A key gets a new list after each deletion. */
  readonly id: string
  /** The earliest reminder comes first. */
  readonly pending: readonly Reminder[]
  readonly $alarms?: { readonly remind?: number }
}

/** Every saved state of one key, oldest first. `null` is a deleted row. */
export type History = readonly (ReminderList | null)[]

export function reminderStore(folder: string, random: Random): KeyedStore {
  const database = new Database<SavedRow>(folder, TABLE)
  const latest = new Map<string, SavedRow | undefined>()

  /** Reads only the new versions, so that a poll stays cheap in a long run. */
  function load(key: string): SavedRow | undefined {
    const known = latest.get(key) ?? database.load(key)?.state
    latest.set(key, database.history(key, known?.version).at(-1) ?? known)
    return latest.get(key)
  }

  return {
    load: (key) => unreliably(random, () => load(key)),
    save: (key, next) => unreliably(random, () => database.save(key, { version: next.version, state: next })),
    due: (now, limit, after) =>
      unreliably(random, () => {
        const due = REMINDER_KEYS.flatMap((key) => {
          const { json = null, dueAt = null, alarms = null } = load(key) ?? {}
          if (json === null || dueAt === null || dueAt > now) return []
          const isAfter = after === undefined || dueAt > after.dueAt || (dueAt === after.dueAt && key > after.key)
          return isAfter ? { key, dueAt, alarms } : []
        })
        return due.sort((a, b) => a.dueAt - b.dueAt).slice(0, limit)
      }),
  }
}

export function readHistories(folder: string): History[] {
  const database = new Database<SavedRow>(folder, TABLE)
  return REMINDER_KEYS.map((key) => database.history(key).map(({ json }) => JSON.parse(json ?? 'null')))
}

/** Returns the ID of a reminder once for each time that it was added to a list. */
export function savedReminders(histories: readonly History[]): string[] {
  return histories.flatMap((history) =>
    history.flatMap((list, index) => {
      const earlier = new Set(history[index - 1]?.pending.map(({ id }) => id))
      // Each earlier reminder accounts for only one copy.
      return (list?.pending ?? []).map(({ id }) => id).filter((id) => !earlier.delete(id))
    }),
  )
}
