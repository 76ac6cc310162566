/** The bugs that the simulation of durable events must catch. They are planted in the table or in the application. */
import { RULES } from './outbox-ledger.ts'
import { isReceipt, type Rows, withEditedBook } from './rows.ts'

export interface OutboxBug {
  readonly rule: string
  /** Returns faulty replacements for methods of the table. A bug without it is in `outbox-application.ts`. */
  readonly rows?: (rows: Rows) => Partial<Rows>
}

export type OutboxBugName =
  | 'lost-event'
  | 'reversed-events'
  | 'lost-receipt'
  | 'no-compare-and-set'
  | 'no-polls'
  | 'new-id-for-each-attempt'
  | 'early-acknowledgement'
  | 'no-tenant'

/** Changes the pending events of each row that is loaded. */
function forLoadedEvents(edit: (events: unknown[]) => unknown): (rows: Rows) => Partial<Rows> {
  return (rows) => ({
    load(key) {
      const row = rows.load(key)
      return row && withEditedBook(row, ({ events }) => edit(events))
    },
  })
}

export const OUTBOX_BUGS: Readonly<Record<OutboxBugName, OutboxBug>> = {
  'lost-event': { rule: RULES.atomic, rows: forLoadedEvents((events) => events.splice(1, 1)) },
  'reversed-events': { rule: RULES.order, rows: forLoadedEvents((events) => events.reverse()) },
  'lost-receipt': {
    rule: RULES.once,
    rows: (rows) => ({ load: (key) => (isReceipt(key) ? undefined : rows.load(key)) }),
  },
  'no-compare-and-set': {
    rule: RULES.atomic,
    rows: (rows) => ({ save: (key, next) => rows.save(key, next, rows.load(key)) }),
  },
  'no-polls': { rule: RULES.live, rows: () => ({ due: () => [] }) },
  'new-id-for-each-attempt': { rule: RULES.once },
  'early-acknowledgement': { rule: RULES.order },
  'no-tenant': { rule: RULES.data },
}
