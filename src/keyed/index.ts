/** `shoal/keyed`: state by key that is cached in memory, and saved with a compare-and-set in your database. */

export { withAlarms } from './alarms.js'
export { checkStore } from './check-store.js'
export { type KeyedState, type KeyedStoreState, keyedState } from './keyed-state.js'
export { memoryStore } from './memory-store.js'
export type { KeyedLoadSaveOptions, KeyedStateOptions, KeyedStoreOptions, Stored } from './options.js'
export { postgresStore } from './postgres-store.js'
export type { KeyedRow, KeyedStore, SavedRow } from './store.js'
