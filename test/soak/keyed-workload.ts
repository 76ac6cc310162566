/** The service with keyed state, and its operations. Each caller compares what it reads with the database. */

import { randomUUID } from 'node:crypto'
import type { RequestListener } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { randomInt } from '../../src/base/random.ts'
import type { KeyedStore } from '../../src/keyed/index.ts'
import { type Updates, unreliably } from './database.ts'
import type { Answer, Kind } from './journal.ts'
import { checkState, followSharedFeed, type SharedItem, VIEWER_HEADER, viewOverHttp } from './viewer.ts'
import type { Task, Workload, WorkloadParts } from './workload.ts'

/** All processes change to new keys this often, so that states stay small and old keys are evicted. */
const KEY_LIFETIME_MS = 10_000
const QUIET_KEYS = 8
/** A viewer of a shared feed stays at least this long, so that it meets other viewers and faults. */
const VIEWING_MS = 3_000

interface KeyedWorkload {
  /** Serves the shared feeds in a long-lived process. */
  readonly feedGateway: RequestListener | undefined
  readonly operations: Pick<Workload['operations'], Extract<Kind, `keyed ${string}` | 'shared feed'>>
}

export async function startKeyedWorkload(parts: WorkloadParts): Promise<KeyedWorkload> {
  const { shoal, node, write, random, perform, database, isLongLived, feedHosts } = parts
  const key = (account: string): string => account
  const Accounts = shoal.defineService(
    'accounts',
    { version: '1.0.0' },
    {
      append: shoal.method<[string, Task], Updates>({ key, timeout: 5_000 }),
      read: shoal.method<[string, Task], Updates | undefined>({ key, timeout: 5_000, idempotent: true }),
      // A timeout would hide a feed that misses an update.
      watch: shoal.stream<[string, Task], Updates | undefined>({ key, timeout: Infinity }),
      view: shoal.stream<[{ account: string }], SharedItem>({
        http: { route: 'GET /feed', shared: true },
        input: z.object({ account: z.string() }),
        key: ({ account }) => account,
        timeout: Infinity,
        window: 1,
      }),
    },
  )

  const states = shoal.keyedState<Updates>(node, Accounts, { store: unreliableStore(parts), maxKeys: 50 })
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
    async *view({ account }) {
      const call = randomUUID()
      for await (const state of states.watch(account)) yield { call, state: state ?? [] }
    },
  })

  const accounts = node.stub(Accounts)
  const stored = (account: string): Updates => database.load(account)?.state ?? []
  const pickAccount = (): string =>
    `${Math.floor(Date.now() / KEY_LIFETIME_MS)}-${random() < 0.5 ? 'hot' : randomInt(random, QUIET_KEYS)}`

  /** The provider sees no single viewer, so the gateway records each viewer as executed. */
  function headers(request: Pick<Request, 'headers'>): Record<string, string> {
    write({ type: 'executed', id: request.headers.get(VIEWER_HEADER)! })
    return {}
  }

  const operations: KeyedWorkload['operations'] = {
    async 'keyed update'(task) {
      const account = task.topic ?? pickAccount()
      const lengthMin = stored(account).length + 1
      try {
        return checkState(account, stored, await accounts.append(account, task), lengthMin)
      } catch (error) {
        return answerOfFailedUpdate(shoal, error)
      }
    },
    async 'keyed read'(task) {
      const account = pickAccount()
      const lengthMin = stored(account).length
      return checkState(account, stored, (await accounts.read(account, task)) ?? [], lengthMin)
    },
    /** Updates the key after the first state of the feed, and reads until the feed has caught up with the database. */
    async 'keyed feed'(task) {
      const account = pickAccount()
      let lengthMin = 0
      let finalLength: number | undefined
      for await (const item of accounts.watch(account, task)) {
        const state = item ?? []
        const answer = checkState(account, stored, state, lengthMin)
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
    'shared feed'({ id, waitMs }) {
      const account = pickAccount()
      return viewOverHttp(feedHosts[randomInt(random, feedHosts.length)]!, account, id, (items) =>
        followSharedFeed(items, {
          account,
          stored,
          onCall: (call) => write({ type: 'viewed', id, call }),
          async update() {
            await sleep(VIEWING_MS + waitMs)
            await perform('keyed update', 0, account)
          },
        }),
      )
    },
  }
  return {
    operations,
    feedGateway: isLongLived ? shoal.createGateway(node, [Accounts], { headers }).listener : undefined,
  }
}

/** As in the manual, the error of an update or a deletion says whether it was saved. */
export function answerOfFailedUpdate(shoal: WorkloadParts['shoal'], error: unknown): Answer {
  if (!shoal.isRpcError(error)) throw error
  const { executed, code } = error.remote ?? error
  if (executed === undefined) return { outcome: 'wrong', code: error.message }
  return { outcome: executed === 'no' ? 'no' : 'maybe', code: String(code) }
}

/** The service has no migrations, alarms or deletions, so the database needs only the state and the version of a row. */
function unreliableStore({ database, random, write }: WorkloadParts): KeyedStore {
  return {
    load: (key) =>
      unreliably(random, () => {
        const row = database.load(key)
        return row && { json: JSON.stringify(row.state), version: row.version, shape: 0 }
      }),
    save: (key, { json, version }) =>
      unreliably(random, () => {
        const isSaved = database.save(key, { state: JSON.parse(json!), version })
        if (!isSaved) write({ type: 'conflict' })
        return isSaved
      }),
  }
}
