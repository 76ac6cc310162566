/** The table of a simulation, and the means with which a planted bug changes its rows. */
import type { DueRow, KeyedRow, KeyedStore, SavedRow } from '../../../src/keyed/index.ts'

/** A `memoryStore`, which answers synchronously. */
export interface Rows extends KeyedStore {
  load(key: string): SavedRow | undefined
  save(key: string, next: SavedRow, previous: KeyedRow | undefined): boolean
  due(...args: Parameters<Required<KeyedStore>['due']>): readonly DueRow[]
  purge(now: number): number
}

/** The field `$shoal` of a row. Its format is the same in every release. */
interface StoredBook {
  events: { groups: string[] }[]
  operations: [id: string, until: number, fingerprint: string, ...rest: unknown[]][]
}

export function isReceipt(key: string): boolean {
  return /\$shoal:[\w-]{16}$/.test(key)
}

/** Returns a copy of a row whose book `edit` has changed in place. A row without a book stays as it is. */
export function withEditedBook(row: SavedRow, edit: (book: StoredBook) => unknown): SavedRow {
  const state = JSON.parse(row.json ?? '{}')
  if (state.$shoal === undefined) return row
  edit(state.$shoal)
  return { ...row, json: JSON.stringify(state) }
}
