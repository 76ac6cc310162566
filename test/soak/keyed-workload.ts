/** The service with keyed state, and its operations. Each caller compares what it reads with the database. */
import { setTimeout as sleep } from 'node:timers/promises'
import { randomInt } from '../../src/base/random.js'
import type { KeyedStateOptions } from '../../src/keyed/index.js'
import type { Updates } from './database.js'
import type { Answer, Kind } from './journal.js'
import type { Task, Workload, WorkloadParts } from './workload.js'

/** All processes change to new keys this often, so that states stay small and old keys are evicted. */
const KEY_LIFETIME_MS = 10_000
const QUIET_KEYS = 8

type Operations = Pick<Workload['operations'], Extract<Kind, `keyed ${string}`>>

export async function startKeyedWorkload(parts: WorkloadParts): Promise<Operations> {
  const { shoal, node, write, random, perform, database } = parts
  const key = (account: string): string => account
  const Accounts = shoal.defineService(
    'accounts',
    { version: '1.0.0' },
    {
      append: shoal.method<[string, Task], Updates>({ key, timeout: 5_000 }),
      read: shoal.method<[string, Task], Updates | undefined>({ key, timeout: 5_000, idempotent: true }),
      // A timeout would hide a feed that misses an update.
      watch: shoal.stream<[string, Task], Updates | undefined>({ key, timeout: Infinity }),
    },
  )

  // A release without `shoal/keyed` only calls the service.
  if (shoal.keyedState !== undefined) {
    const states = shoal.keyedState<Updates>(node, Accounts, { ...unreliableQueries(parts), maxKeys: 50 })
    await node.provide(Accounts, {
      append: (account, { id }) => states.update(account, (updates = []) => [...updates, id]),
      read(account, { id }) {
        write({ type: 'executed', id })
        return states.get(account, { maxAge: 0 })
      },
      watch(account, { id }) {
        write({ type: 'executed', id })
        return states.watch(account)
      },
    })
  }

  const accounts = node.stub(Accounts)
  const stored = (account: string): Updates => database.load(account)?.state ?? []
  const pickAccount = (): string =>
    `${Math.floor(Date.now() / KEY_LIFETIME_MS)}-${random() < 0.5 ? 'hot' : randomInt(random, QUIET_KEYS)}`

  function checkState(account: string, state: Updates, lengthMin: number): Answer {
    if (state.length < lengthMin) return { outcome: 'wrong', code: `stale state of ${account}` }
    const saved = stored(account)
    const isSaved = state.every((id, index) => id === saved[index])
    return isSaved ? { outcome: 'ok' } : { outcome: 'wrong', code: `unsaved state of ${account}` }
  }

  return {
    async 'keyed update'(task) {
      const account = task.topic ?? pickAccount()
      const lengthMin = stored(account).length + 1
      try {
        return checkState(account, await accounts.append(account, task), lengthMin)
      } catch (error) {
        if (!shoal.isRpcError(error)) throw error
        // As in the guide, the error of the update says whether it was saved.
        const { executed, code } = error.remote ?? error
        if (executed === undefined) return { outcome: 'wrong', code: error.message }
        return { outcome: executed === 'no' ? 'no' : 'maybe', code: String(code) }
      }
    },
    async 'keyed read'(task) {
      const account = pickAccount()
      const lengthMin = stored(account).length
      return checkState(account, (await accounts.read(account, task)) ?? [], lengthMin)
    },
    /** Updates the key after the first state of the feed, and reads until the feed has caught up with the database. */
    async 'keyed feed'(task) {
      const account = pickAccount()
      let lengthMin = 0
      let finalLength: number | undefined
      for await (const item of accounts.watch(account, task)) {
        const state = item ?? []
        const answer = checkState(account, state, lengthMin)
        if (finalLength === undefined) {
          await sleep(task.waitMs)
          await perform('keyed update', 0, account)
          finalLength = stored(account).length
        }
        if (answer.outcome === 'wrong' || state.length >= finalLength) return answer
        lengthMin = state.length + 1
      }
      return { outcome: 'wrong', code: `the feed of ${account} ended without an error` }
    },
  }
}

/** A query can be delayed or lost on its way to the database, and so can its result. */
function unreliableQueries({ database, random, write }: WorkloadParts): KeyedStateOptions<Updates> {
  async function transmit(): Promise<void> {
    await sleep(random() * (random() < 0.05 ? 500 : 20))
    if (random() < 0.005) throw new Error('the query failed on purpose')
  }
  return {
    async load(key) {
      await transmit()
      const row = database.load(key)
      await transmit()
      return row
    },
    async save(key, next) {
      await transmit()
      const isSaved = database.save(key, next)
      if (!isSaved) write({ type: 'conflict' })
      await transmit()
      return isSaved
    },
  }
}
