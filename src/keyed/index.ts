/** `shoal/keyed`: state by key that is cached in memory, and saved with a compare-and-set in your database. */

export { type KeyedState, keyedState } from './keyed-state.js'
export type { KeyedStateOptions, Stored } from './options.js'
