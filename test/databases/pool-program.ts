/** An application that runs the manual's pools, store and outbox relay. An uncaught error ends its process. */
import pg from 'pg'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode, defineService } from '../../src/index.ts'
import { type KeyedState, keyedState, postgresStore } from '../../src/keyed/index.ts'
import { loadRelay } from '../support/docs/outbox-relay.ts'

/** A code block of the manual, as the body of an async function. */
export interface PoolBlock {
  readonly code: string
  /** If true, the block gets the general pool instead of a new one. */
  readonly isShared?: boolean
}

/** When a transaction calls `client.release(true)`. A pool whose transactions do so gets `query_timeout`. */
export type Closing = 'never' | 'after any error' | 'after a failed ROLLBACK'

export interface PoolRequests {
  openPool(block: PoolBlock, closing: Closing): Promise<void>
  openStore(block: PoolBlock): Promise<void>
  startRelay(adapter: string, source: string): Promise<void>
  query(sql: string): Promise<void>
  transaction(statements: string[]): Promise<void>
  /** Appends an ID to the state of one key. */
  update(id: string): Promise<void>
  /** The order IDs of the events that the subscriber has handled. */
  handled(): string[]
}

const AsyncFunction = (async () => {}).constructor as FunctionConstructor
const Lots = defineService('lots', { version: '1.0.0', versions: 'major' }, {})

process.env['DATABASE_URL'] = process.argv[2]
const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0' })
const handled: string[] = []
let pool: pg.Pool
let lots: KeyedState<string[]>
let closing: Closing = 'never'

/** Returns the pool that the block creates, and the block's result. */
async function run({ code, isShared }: PoolBlock, extra: pg.PoolConfig = {}) {
  let created = pool
  function Pool(config: pg.PoolConfig): pg.Pool {
    if (!isShared) created = new pg.Pool({ ...config, ...extra })
    return created
  }
  const result = await new AsyncFunction('pg', 'node', 'postgresStore', code)({ Pool }, node, postgresStore)
  return { created, result }
}

serveRequests({
  async openPool(block, when) {
    closing = when
    pool = (await run(block, when === 'never' ? {} : { query_timeout: 4_000 })).created
  },

  async openStore(block) {
    lots = keyedState<string[]>(node, Lots, { store: (await run(block)).result })
  },

  async startRelay(adapter, source) {
    await node.subscribe('orders.placed', ({ orderId }: { orderId: string }) => void handled.push(orderId), {
      group: 'mailer',
    })
    await loadRelay(source)(node, new Function('pool', `return ${adapter}`)(pool))
  },

  query: async (sql) => void (await pool.query(sql)),

  async transaction(statements) {
    const client = await pool.connect()
    try {
      for (const sql of statements) await client.query(sql)
    } catch (error) {
      if (closing === 'after any error') client.release(true)
      else
        await client.query('ROLLBACK').then(
          () => client.release(),
          () => client.release(closing === 'after a failed ROLLBACK'),
        )
      throw error
    }
    client.release()
  },

  update: async (id) => void (await lots.update('lamp', (ids = []) => [...ids, id])),

  handled: () => handled,
} satisfies PoolRequests)
