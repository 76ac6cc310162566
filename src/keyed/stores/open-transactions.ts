/** Finds out whether a query of `pg` has run inside a transaction that somebody else may still roll back. */

interface Client {
  getTransactionStatus?(): string | null
}

interface PoolOrClient extends Client {
  readonly idleCount?: number
  readonly release?: unknown
  on?(event: 'release', listener: (error: unknown, client: Client) => void): unknown
}

/** A pool gets only one listener, however many stores use it. */
const checks = new WeakMap<object, () => boolean>()

/**
 * Returns the check to make as soon as a query has resolved. A wrapper, and a client that the program has taken from a
 * pool, are not checked, because they can run a save in a transaction of its own.
 */
export function transactionCheckOf(database: object): () => boolean {
  const given: PoolOrClient = database
  if (given.idleCount === undefined) return () => given.release === undefined && isInTransaction(given)
  return checks.getOrInsertComputed(database, () => {
    let wasInTransaction = false
    // A pool releases the client of a query just before the query resolves.
    given.on?.('release', (_error, client) => {
      wasInTransaction = isInTransaction(client)
    })
    return () => wasInTransaction
  })
}

function isInTransaction(client: Client): boolean {
  return client.getTransactionStatus?.() === 'T'
}
