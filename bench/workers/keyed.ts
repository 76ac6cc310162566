/** The worker program of the `keyed` suite. It runs either a server or its caller. A server needs `--expose-gc`. */
import { createRequire } from 'node:module'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Pool, PoolClient } from 'pg'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode, defineService, method } from '../../src/index.ts'
import {
  type KeyedState,
  type KeyedStore,
  keyedState,
  postgresStore,
  sqliteStore,
  withAlarms,
} from '../../src/keyed/index.ts'
import type { AttemptStore } from '../../src/keyed/stores/store.ts'

export type Handler = 'keyedState' | 'Map' | 'asyncMap' | 'stateless'

export interface Workload {
  readonly keys: number
  /** Every nth call is an update. By default, all calls are reads. */
  readonly updateEvery?: number
  /** By default, each call picks a random key. */
  readonly usesKeysOnce?: boolean
  /** The number of concurrent calls. Default 64. */
  readonly inFlight?: number
}

export type StoreOptions = Partial<Record<'trackAttempts' | 'batchLoads', boolean>>

export type StoreKind = 'sqliteStore' | 'URL' | 'pool' | 'pool with batchLoads'

interface Turn {
  readonly calls: number
  readonly perSecond: number
  readonly updates: Record<string, number>
}

interface Document {
  readonly count: number
  readonly $alarms?: { add?: number }
}

const IN_FLIGHT = 64
const POOL_SIZE = 10
const contract = (name: string, routing: { key?: (key: string) => string }) =>
  defineService(
    name,
    { version: '1.0.0' },
    { get: method<[key: string], Document | undefined>(routing), add: method<[key: string], number>(routing) },
  )
const SERVICES = {
  keyedState: contract('keyed', { key: (key) => key }),
  Map: contract('map', { key: (key) => key }),
  asyncMap: contract('async-map', { key: (key) => key }),
  stateless: contract('stateless', {}),
}

const node = await createNode({
  cluster: 'keyed-bench',
  bind: '127.0.0.1:0',
  seeds: process.argv.slice(2),
})
let sharedPool: Pool | undefined
let served: KeyedState<Document>
let isBacklogProvided = false
let cached: KeyedState<Document>
let keys: string[]
let secondInstance: { stop(): Promise<unknown> }
let stopMonitor: () => number
let alarms: { handled: number; recorded: number; firstAt?: number; lastAt: number }

const keysOf = (length: number, prefix = ''): string[] => Array.from({ length }, (_, index) => `${prefix}${index}`)
const incremented = (document?: Document): Document => ({ ...document, count: (document?.count ?? 0) + 1 })

function provideKeyed(documents: KeyedState<Document>) {
  served = documents
  return node.provide(SERVICES.keyedState, {
    get: (key) => served.get(key),
    add: async (key) => (await served.update(key, incremented)).count,
  })
}

function withoutDatabase(maxKeys: number): KeyedState<Document> {
  const store = { load: () => ({ json: '{"count":0}', version: 1, shape: 0 }), save: () => true }
  return keyedState<Document>(node, SERVICES.keyedState, { store, maxAge: Number.POSITIVE_INFINITY, maxKeys })
}

function poolOf(connectionString: string): Pool {
  // pg requires modules at run time, which fails in an ESM bundle.
  const pg: typeof import('pg') = createRequire(import.meta.url)('pg')
  sharedPool ??= new pg.Pool({ connectionString, max: POOL_SIZE })
  return sharedPool
}

function withStore(store: KeyedStore & Partial<AttemptStore>): KeyedState<Document> {
  const { recordAttempts } = store
  if (recordAttempts !== undefined)
    store.recordAttempts = (begun, ended, now) => {
      alarms.recorded += begun.length
      return recordAttempts(begun, ended, now)
    }
  return keyedState<Document>(node, SERVICES.keyedState, {
    store,
    alarms: {
      async add(_key, _document, { update }) {
        alarms.firstAt ??= performance.now()
        await update((document) => withAlarms(incremented(document), { add: undefined }))
        alarms.handled++
        alarms.lastAt = performance.now()
      },
    },
  })
}

function heapBytes(): number {
  for (let i = 0; i < 4; i++) globalThis.gc?.()
  return process.memoryUsage().heapUsed
}

const handlers = {
  address: (): string => node.address,
  cpuUsage: (): NodeJS.CpuUsage => process.cpuUsage(),

  async serveStore(kind: StoreKind, location: string, table: string): Promise<void> {
    const store =
      kind === 'sqliteStore'
        ? sqliteStore(location, table)
        : kind === 'URL'
          ? postgresStore(location, table)
          : postgresStore(poolOf(location), table, { batchLoads: kind === 'pool with batchLoads' })
    await provideKeyed(withStore(store))
  },

  /** Provides `stateless`, which syncs each commit as `sqliteStore` does. */
  async serveSqliteQueries(path: string, table: string): Promise<void> {
    const database = new DatabaseSync(path, { timeout: 5_000 })
    database.exec('PRAGMA synchronous = FULL; PRAGMA fullfsync = ON')
    const select = database.prepare(`SELECT state FROM ${table} WHERE id = ?`)
    const write = database.prepare(`UPDATE ${table} SET state = ? WHERE id = ?`)
    const read = (key: string): Document => JSON.parse(String(select.get(key)?.['state']))
    await node.provide(SERVICES.stateless, {
      get: read,
      add(key) {
        database.exec('BEGIN IMMEDIATE')
        const next = incremented(read(key))
        write.run(JSON.stringify(next), key)
        database.exec('COMMIT')
        return next.count
      },
    })
  },

  /** Provides `stateless`. */
  async servePostgresQueries(url: string, table: string): Promise<void> {
    const pool = poolOf(url)
    const statements = {
      read: `SELECT state FROM ${table} WHERE id = $1`,
      lock: `SELECT state FROM ${table} WHERE id = $1 FOR UPDATE`,
      write: `UPDATE ${table} SET state = $2 WHERE id = $1`,
    }
    const query = (client: Pool | PoolClient, name: keyof typeof statements, ...values: unknown[]) =>
      client.query<{ state: Document }>({ name, text: statements[name], values })
    await node.provide(SERVICES.stateless, {
      get: async (key) => (await query(pool, 'read', key)).rows[0]?.state,
      async add(key) {
        const client = await pool.connect()
        try {
          await client.query('BEGIN')
          const next = incremented((await query(client, 'lock', key)).rows[0]?.state)
          await query(client, 'write', key, next)
          await client.query('COMMIT')
          client.release()
          return next.count
        } catch (error) {
          client.release(true) // Closing the connection rolls the transaction back.
          throw error
        }
      },
    })
  },

  /** Serves another table with a new `keyedState`, whose first scan finds the backlog, as after a restart. */
  async serveBacklog(url: string, table: string, options: StoreOptions): Promise<void> {
    alarms = { handled: 0, recorded: 0, lastAt: performance.now() }
    served = withStore(postgresStore(poolOf(url), table, options))
    if (!isBacklogProvided) await provideKeyed(served)
    isBacklogProvided = true
  },

  /** The duration begins with the first alarm, because the wait for a poll would weigh more in a small backlog. */
  alarmProgress(): { handled: number; recorded: number; durationMs: number; idleMs: number } {
    const { handled, recorded, lastAt, firstAt = lastAt } = alarms
    return { handled, recorded, durationMs: lastAt - firstAt, idleMs: performance.now() - lastAt }
  },

  /** Provides `keyedState`, `Map` and `asyncMap` with all keys in memory. Returns the heap bytes of `keyedState`. */
  async serveMemory(count: number): Promise<number> {
    keys = keysOf(count)
    const map = new Map(keys.map((key) => [key, { count: 0 }]))
    await node.provide(SERVICES.Map, { get: (key) => map.get(key), add: () => 0 })
    await node.provide(SERVICES.asyncMap, { get: async (key) => map.get(key), add: () => 0 })
    cached = withoutDatabase(count)
    await provideKeyed(cached)
    // Without a warm-up, compiled code would count as the memory of the keys.
    const warmUp = withoutDatabase(0)
    for (let i = 0; i < 10_000; i++) await warmUp.get(`${i}`)
    const before = heapBytes()
    await handlers.loadKeys()
    return heapBytes() - before
  },

  async loadKeys(): Promise<void> {
    while (node.getNodes(SERVICES.keyedState).length > 1) await sleep(5)
    for (const key of keys) await cached.get(key)
    if (cached.stats().keys !== keys.length) throw new Error(`only ${cached.stats().keys} keys are in memory`)
  },

  /** Makes calls for about `ms`, and counts the acknowledged updates of each key. */
  async send(handler: Handler, workload: Workload, ms: number, prefix: string): Promise<Turn> {
    await node.waitForServices([SERVICES[handler]])
    const stub = node.stub(SERVICES[handler])
    const { updateEvery, usesKeysOnce, inFlight = IN_FLIGHT } = workload
    const names = keysOf(workload.keys, prefix)
    const updates: Record<string, number> = {}
    const startedAt = performance.now()
    let calls = 0
    const loop = async (): Promise<void> => {
      do {
        const key = names[usesKeysOnce ? calls : Math.floor(Math.random() * names.length)]
        if (key === undefined) return
        calls++
        if (updateEvery !== undefined && calls % updateEvery === 0) {
          await stub.add(key)
          updates[key] = (updates[key] ?? 0) + 1
        } else if ((await stub.get(key)) === undefined) throw new Error(`the key ${key} has no state`)
      } while (performance.now() - startedAt < ms)
    }
    await Promise.all(Array.from({ length: inFlight }, loop))
    return { calls, perSecond: (1_000 * calls) / (performance.now() - startedAt), updates }
  },

  /** Starts a second instance in the caller, and returns how many of the keys stay with the server. */
  async startInstance(count: number): Promise<number> {
    secondInstance = await provideKeyed(withoutDatabase(0))
    return keysOf(count).filter((key) => node.getNodes(SERVICES.keyedState, { key })[0] !== node.name).length
  },

  stopInstance: async (): Promise<void> => void (await secondInstance.stop()),

  monitorEventLoop(): void {
    let [lastAt, longestMs] = [performance.now(), 0]
    const tick = (): number => {
      longestMs = Math.max(longestMs, performance.now() - lastAt)
      lastAt = performance.now()
      return longestMs
    }
    const timer = setInterval(tick, 1)
    stopMonitor = () => {
      clearInterval(timer)
      return tick()
    }
  },

  /** Waits until all moved keys are dropped, and returns the longest block since `monitorEventLoop`. */
  async longestBlockMs(remainingKeys: number): Promise<number> {
    while (cached.stats().keys > remainingKeys) await sleep(5)
    return stopMonitor()
  },
}

export type KeyedRequests = typeof handlers

serveRequests(handlers)
