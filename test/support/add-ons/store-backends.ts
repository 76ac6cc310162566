/** Reaches the connection of a built-in store, for tests that use the store without a node. */
import { onTestFinished } from 'vitest'
import type { KeyedStore } from '../../../src/keyed/index.ts'
import { BACKEND, type Backend } from '../../../src/keyed/stores/backend.ts'

export function backendOf(store: KeyedStore): Required<Backend> {
  return Object(store)[BACKEND].backend
}

/** Keeps the store's pool or file open until the test has finished, and then closes it. */
export function heldOpen<Store extends KeyedStore>(store: Store): Store {
  const release = backendOf(store).connection.hold()
  onTestFinished(async () => void (await release()))
  return store
}
