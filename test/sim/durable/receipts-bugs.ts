/** The bugs that the simulation of receipts must catch. All but one are planted in the store of each node. */
import type { KeyedStore } from '../../../src/keyed/index.ts'
import type { SourceEdit } from './build.ts'
import { isReceipt, withEditedBook } from './rows.ts'

type Save = KeyedStore['save']

export interface ReceiptBug {
  readonly rule: string
  readonly source?: SourceEdit
  /** Returns a faulty replacement for the method `save` of a store. */
  readonly save?: (store: KeyedStore) => Save
}

export type ReceiptBugName =
  | 'no-second-lookup'
  | 'constant-mark'
  | 'early-removal'
  | 'short-mark'
  | 'older-receipt-wins'
  | 'receipt-never-replaced'
  | 'failed-receipt-counts'

export const ONCE = 'an ID is decided once while it is remembered'

/** Replaces the saves of receipts. */
function forReceipts(faulty: (store: KeyedStore, ...args: Parameters<Save>) => ReturnType<Save>): ReceiptBug {
  return {
    rule: ONCE,
    save:
      (store) =>
      (key, ...rest) =>
        isReceipt(key) ? faulty(store, key, ...rest) : store.save(key, ...rest),
  }
}

/** Changes the mark of each saved row. The mark is the operation with an empty ID. */
function forMarks(edit: (mark: [id: string, until: number, value: string, ...rest: unknown[]]) => unknown): ReceiptBug {
  return {
    rule: ONCE,
    save: (store) => (key, next, previous) => {
      const edited = withEditedBook(next, ({ operations }) => operations.filter(([id]) => id === '').map(edit))
      return store.save(key, edited, previous)
    },
  }
}

export const RECEIPT_BUGS: Readonly<Record<ReceiptBugName, ReceiptBug>> = {
  // An ID is not looked up again after operations have moved between its lookup and its change.
  'no-second-lookup': {
    rule: ONCE,
    source: { file: 'keyed/book/operations.ts', from: 'mark !== checkedMark', to: 'checkedMark === undefined' },
  },
  'constant-mark': forMarks((mark) => mark.splice(2, 1, 'constant')),
  // The mark expires an hour before the last receipt.
  'short-mark': forMarks((mark) => mark.splice(1, 1, mark[1] - 3_600)),
  // An operation leaves its key before its receipt is saved.
  'early-removal': forReceipts((store, key, next, previous) => {
    if (previous !== undefined) return store.save(key, next, previous)
    void (async () => {
      const found = await store.load(key)
      if (found === undefined || found === null) await store.save(key, next, undefined)
    })().catch(() => {})
    return true
  }),
  // A slow node replaces the receipt of an ID that was used again after it had expired.
  'older-receipt-wins': forReceipts(async (store, key, next, previous) => {
    const found = previous ?? (await store.load(key)) ?? undefined
    return store.save(key, { ...next, version: (found?.version ?? 0) + 1 }, found)
  }),
  'receipt-never-replaced': forReceipts(async (store, key, next, previous) => {
    return (await store.save(key, next, previous)) || previous === undefined
  }),
  'failed-receipt-counts': forReceipts((store, ...args) => Promise.resolve(store.save(...args)).catch(() => true)),
}
