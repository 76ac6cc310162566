/** Refuses a store that two services of one process use, because their equal keys would share one row. */
import { invalidInput } from '../../base/errors.ts'
import type { KeyedStore } from './store.ts'

/** The service that uses some rows. The stores of one table share one claim. */
interface Claim {
  service?: string
}

const claimsByStore = new WeakMap<KeyedStore, Claim>()
const claimsByDatabase = new WeakMap<object, Map<string, Claim>>()

/** Records that a store uses the same rows as every other store with this database and table. */
export function registerTable(store: KeyedStore, database: object, table: string): void {
  const claims = claimsByDatabase.getOrInsert(database, new Map())
  claimsByStore.set(store, claims.getOrInsert(table, {}))
}

/** Throws INVALID_ARGUMENT if another service uses the same rows. A wrapper is a new store, because it may change keys. */
export function claimStore(store: KeyedStore, service: string): void {
  const claim = claimsByStore.getOrInsert(store, {})
  claim.service ??= service
  if (claim.service === service) return
  throw invalidInput(
    `'${service}' and '${claim.service}' use the same store, so equal keys would share one state; give each kind of state its own table or memoryStore(), or pass { ...store } to share the rows on purpose`,
  )
}
