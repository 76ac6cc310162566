/**
 * Forgets the expired operations of receipts, and of keys that have no other alarm. There can be millions of such rows, so
 * they are listed apart from the rows with due alarms, and they bypass the cache, from which they would evict the states.
 */
import type { SchedulerParts } from '../alarms/scheduler.ts'
import { Unreadable } from '../state/rows.ts'
import { EXPIRY_OFFSET_MS } from '../state/store-rows.ts'
import type { DueRow } from '../stores/store.ts'
import { editBook } from './book.ts'
import { rememberedAt } from './receipts.ts'

const SWEEP_INTERVAL_MS = 30_000
const ROWS_MAX = { perPage: 500, atOnce: 10 } as const

type Parts<State> = Pick<SchedulerParts<State>, 'node' | 'service' | 'table' | 'rows'>

/** Runs until the node closes. A failed query is reported, and its rows are left to the next sweep. */
export async function sweepExpiredRows<State>(parts: Parts<State>): Promise<void> {
  const { node, service } = parts
  while (await node.clock.sleep(SWEEP_INTERVAL_MS))
    if (node.getNodes(service).includes(node.name)) await sweep(parts).catch(() => {})
}

async function sweep<State>(parts: Parts<State>): Promise<void> {
  const { node, table, rows } = parts
  const end = EXPIRY_OFFSET_MS + Math.floor(node.clock.wallTime())
  // The cursor skips the rows with alarms. It has a real key, because a table may accept only UUIDs or numbers.
  const [first] = await rows.due(end, 1, undefined)
  let cursor: DueRow | undefined = first && { ...first, dueAt: EXPIRY_OFFSET_MS }
  while (cursor !== undefined && (await node.clock.sleep(0))) {
    const page: DueRow[] = await rows.due(end, ROWS_MAX.perPage, cursor)
    const own = page.filter(({ key }) => table.runsAlarmsOf(key))
    // The sleep keeps a synchronous store from blocking the event loop.
    while (own.length > 0 && (await node.clock.sleep(0)))
      await Promise.allSettled(own.splice(0, ROWS_MAX.atOnce).map(({ key }) => forget(parts, key)))
    cursor = page[ROWS_MAX.perPage - 1]
  }
}

async function forget<State>({ node, table, rows }: Parts<State>, key: string): Promise<void> {
  const row = await rows.load(key, undefined)
  // The alarms of an unreadable state would be lost, and a node that has left may have closed its store.
  if (row?.book === undefined || row.state instanceof Unreadable || !table.runsAlarmsOf(key)) return
  const operations = rememberedAt(row.book, node.clock.wallTime())
  if (operations.length === row.book.operations.length) return
  await rows.save(key, { state: row.state, book: editBook(row.book, { operations }), version: row.version + 1 }, row)
}
