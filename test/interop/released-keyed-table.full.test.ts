/** The latest release and this version share one PostgreSQL table in one cluster. */
import type { Pool } from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import * as core from '../../src/index.ts'
import * as keyed from '../../src/keyed/index.ts'
import { freshDatabase, POSTGRES_MISSING } from '../support/docs/postgres.ts'
import { openPool } from '../support/docs/postgres-pool.ts'
import {
  importReleaseWithKeyed,
  isInHistory,
  LATEST_RELEASE,
  type Shoal,
} from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

type Version = 'released' | 'current'
type Build = Shoal & typeof keyed

interface Order {
  readonly items: readonly string[]
  /** How many of the items the alarm has shipped. */
  readonly shipped: number
  readonly $alarms?: { ship?: number }
}

interface Server {
  readonly node: core.ShoalNode
  readonly add: (id: string, item: string) => Promise<void>
}

const TIMEOUT_MS = 60_000
const KEYS = Array.from({ length: 24 }, (_, index) => `order-${index}`)
/** The upgrade also raises the minor version of the contract. */
const CONTRACTS = { released: { version: '1.0.0' }, current: { version: '1.1.0' } } as const
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

function defineOrders({ defineService, method }: Shoal, info: core.ContractInfo) {
  const options = { key: (id: string) => id, timeout: TIMEOUT_MS }
  return defineService('orders', info, {
    add: method<[id: string, item: string], void>(options),
    remove: method<[id: string], boolean>(options),
  })
}

/** A database, a caller, and the servers of both versions. */
async function createShop() {
  const pool = openPool(await freshDatabase())
  const released = (await importReleaseWithKeyed(LATEST_RELEASE)) as Build
  const builds: Record<Version, Build> = { released, current: { ...core, ...keyed } }
  const options = { cluster: 'shop', bind: '127.0.0.1:0', logger: SILENT } as const
  const web = await core.createNode(options)
  onTestFinished(() => web.close())
  const Orders = defineOrders(core, { version: '1.0.0' })
  /** What each version has done, such as `released ship`. */
  const actions = new Set<string>()
  const storeFaults: string[] = []

  /** Each server runs the schema of its version, as the guide's program does. */
  async function start(version: Version): Promise<Server> {
    const build = builds[version]
    const store = build.postgresStore(pool, 'orders', { batchLoads: true })
    await pool.query(store.schema)
    const node = await build.createNode({ ...options, seeds: [web.address] })
    onTestFinished(() => node.close())
    node.on('fault', (fault) => {
      if ('reason' in fault && fault.reason === 'store-failed') storeFaults.push(`${version}: ${fault.cause}`)
    })
    const contract = defineOrders(build, CONTRACTS[version])
    const orders = build.keyedState<Order>(node, contract, {
      store,
      timeout: TIMEOUT_MS,
      alarms: {
        async ship(_id, _order, { update }) {
          await update((order) => build.withAlarms({ ...order, shipped: order.items.length }, { ship: undefined }))
          actions.add(`${version} ship`)
        },
      },
    })
    async function add(id: string, item: string): Promise<void> {
      await orders.update(id, (order = { items: [], shipped: 0 }) =>
        build.withAlarms({ ...order, items: [...order.items, item] }, { ship: 0 }),
      )
    }
    await node.provide(contract, {
      add: (id, item) => add(id, item).then(() => void actions.add(`${version} add`)),
      remove: (id) => orders.delete(id).finally(() => actions.add(`${version} remove`)),
    })
    await until(`the caller knows ${version}`, () => web.getNodes(Orders).includes(node.name))
    return { node, add }
  }

  return { pool, stub: web.stub(Orders), start, actions, storeFaults }
}

function untilShipped(pool: Pool): Promise<unknown> {
  const query = 'SELECT id FROM orders WHERE state IS NOT NULL AND shoal_due IS NOT NULL'
  return until('every alarm has run', async () => (await pool.query(query)).rowCount === 0, { every: 50 })
}

async function storedOrders(pool: Pool): Promise<Record<string, Order>> {
  const { rows } = await pool.query('SELECT id, state FROM orders WHERE state IS NOT NULL')
  return Object.fromEntries(rows.map(({ id, state }) => [id, state]))
}

async function attemptRecords(pool: Pool): Promise<unknown[]> {
  return (await pool.query('SELECT id, alarm, count FROM orders_shoal_tries')).rows
}

it.skipIf(POSTGRES_MISSING || !isInHistory(LATEST_RELEASE))(
  `a table loses no update, deletion or alarm through an upgrade from ${LATEST_RELEASE} and a rollback`,
  async () => {
    const { pool, stub, start, actions, storeFaults } = await createShop()
    const items: string[] = []
    const sharedItems: string[] = []

    /** Adds an item to each key. Also creates and deletes a draft, whose previous deletion either version has saved. */
    async function sendCalls(): Promise<void> {
      const item = `é😀 ${items.length}`
      items.push(item)
      const calls = KEYS.map(async (id) => {
        await stub.add(id, item)
        await stub.add(`draft-of-${id}`, item)
        expect(await stub.remove(`draft-of-${id}`)).toBe(true)
      })
      await Promise.all(calls)
    }

    async function sendCallsDuring<Result>(step: Promise<Result>): Promise<Result> {
      let isDone = false
      const traffic = async (): Promise<void> => {
        while (!isDone) await sendCalls()
      }
      const finishing = step.finally(() => {
        isDone = true
      })
      return (await Promise.all([finishing, traffic()]))[0]
    }

    async function replace(old: Server, version: Version): Promise<Server> {
      const next = await sendCallsDuring(start(version))
      await untilShipped(pool)
      actions.clear()
      await sendCalls()
      // Both servers write one row directly, so their saves conflict.
      const writers = [old, next].map(async ({ node, add }) => {
        for (let count = 0; count < 10; count++) {
          sharedItems.push(`${version} ${node.name} ${count}`)
          await add('shared', `${version} ${node.name} ${count}`)
        }
      })
      await Promise.all(writers)
      await untilShipped(pool)
      const expected = ['current', 'released'].flatMap((name) => [`${name} add`, `${name} remove`, `${name} ship`])
      await expect.poll(() => [...actions].sort(), { timeout: TIMEOUT_MS }).toEqual(expected)
      await sendCallsDuring(old.node.shutdown())
      await sendCalls()
      return next
    }

    const first = await start('released')
    await sendCalls()
    await replace(await replace(first, 'current'), 'released')
    await untilShipped(pool)

    const { shared, ...orders } = await storedOrders(pool)
    expect(Object.keys(orders).sort()).toEqual(KEYS.toSorted())
    for (const order of Object.values(orders)) expect(order).toMatchObject({ items, shipped: items.length })
    expect([shared?.items.toSorted(), shared?.shipped]).toEqual([sharedItems.sort(), 40])
    await expect.poll(() => attemptRecords(pool), { timeout: TIMEOUT_MS }).toEqual([])
    expect(storeFaults).toEqual([])
  },
)
