/** The worker program for the durable updates of the `keyed` suite. It runs either a server or its caller. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode, defineService, event, method } from '../../src/index.ts'
import { type KeyedStore, keyedState, postgresStore, sqliteStore, withAlarms } from '../../src/keyed/index.ts'

export type Payment = 'updateOnce' | 'idList' | 'emit' | 'outbox'

type Paid = { readonly id: string; readonly wallet: string; readonly cents: number }
type Wallet = {
  readonly count: number
  readonly payments?: readonly { readonly id: string; readonly count: number }[]
  readonly outbox?: readonly Paid[]
  readonly $alarms?: { send?: number }
}

const IN_FLIGHT = 64
/** The hand-written list forgets older IDs, whereas `updateOnce` remembers them all. */
const REMEMBERED_IDS = 100
/** `emit` also saves its progress after this many events. */
const OUTBOX_BATCH = 100
const DRAIN_MS_MAX = 120_000
const EMPTY: Wallet = { count: 0 }

const pay = method<[Paid], number>({ key: ({ wallet }) => wallet, timeout: 60_000 })
const Wallets = defineService(
  'wallets',
  { version: '1.0.0' },
  { updateOnce: pay, idList: pay, emit: pay, outbox: pay, paid: event<Paid>({ groups: ['ledger'] }) },
)

const node = await createNode({ cluster: 'durable-bench', bind: '127.0.0.1:0', seeds: process.argv.slice(2) })
const handledIds = new Set<string>()
let store: Required<KeyedStore>

const incremented = (wallet: Wallet): Wallet => ({ ...wallet, count: wallet.count + 1 })

async function until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = performance.now() + DRAIN_MS_MAX
  while (!(await isDone())) {
    if (performance.now() > deadline) throw new Error(`waited ${DRAIN_MS_MAX} ms until ${what}`)
    await sleep(2)
  }
}

const handlers = {
  address: (): string => node.address,

  async serve(location: string, table: string): Promise<void> {
    store = location.startsWith('postgres') ? postgresStore(location, table) : sqliteStore(location, table)
    const wallets = keyedState<Wallet>(node, Wallets, {
      store,
      alarms: {
        async send(_key, { outbox = [] }, { update }) {
          const batch = outbox.slice(0, OUTBOX_BATCH)
          for (const paid of batch) await node.publish(Wallets.events.paid, paid, { handled: true })
          const sent = new Set(batch.map(({ id }) => id))
          await update((wallet) => {
            const left = wallet.outbox?.filter(({ id }) => !sent.has(id)) ?? []
            return withAlarms(
              { ...wallet, outbox: left },
              { send: left.length === 0 ? undefined : node.clock.wallTime() },
            )
          })
        },
      },
    })
    await node.provide(Wallets, {
      updateOnce: ({ id, wallet: key, cents }) =>
        wallets.updateOnce(key, { id, input: cents }, (wallet = EMPTY) => ({
          state: incremented(wallet),
          result: wallet.count + 1,
        })),
      async idList({ id, wallet: key }) {
        const { payments } = await wallets.update(key, (wallet = EMPTY) => {
          if (wallet.payments?.some((payment) => payment.id === id)) return wallet
          const kept = wallet.payments?.slice(1 - REMEMBERED_IDS) ?? []
          return { ...incremented(wallet), payments: [...kept, { id, count: wallet.count + 1 }] }
        })
        return payments?.find((payment) => payment.id === id)?.count ?? 0
      },
      async emit(paid) {
        const { count } = await wallets.update(paid.wallet, (wallet = EMPTY) => {
          wallets.emit(Wallets.events.paid, paid)
          return incremented(wallet)
        })
        return count
      },
      async outbox(paid) {
        const { count } = await wallets.update(paid.wallet, (wallet = EMPTY) =>
          withAlarms({ ...incremented(wallet), outbox: [...(wallet.outbox ?? []), paid] }, { send: 0 }),
        )
        return count
      },
    })
  },

  /** No turn may leave background work to the next one. */
  untilNothingIsDue: (): Promise<void> =>
    until('nothing is due', async () => (await store.due(Date.now(), 1, undefined)).length === 0),

  async subscribe(): Promise<void> {
    await node.subscribe(Wallets.events.paid, ({ id }) => void handledIds.add(id), { group: 'ledger' })
  },

  /** Makes payments for about `ms`. A turn with events ends when the subscriber has handled all of them. */
  async send(
    payment: Payment,
    keys: number,
    ms: number,
    prefix: string,
  ): Promise<{ perSecond: number; updates: Record<string, number> }> {
    await node.waitForServices([Wallets])
    const stub = node.stub(Wallets)
    const updates: Record<string, number> = {}
    handledIds.clear()
    let calls = 0
    const startedAt = performance.now()
    const loop = async (): Promise<void> => {
      do {
        const wallet = `${prefix}${Math.floor(Math.random() * keys)}`
        await stub[payment]({ id: randomUUID(), wallet, cents: 199 })
        updates[wallet] = (updates[wallet] ?? 0) + 1
        calls++
      } while (performance.now() - startedAt < ms)
    }
    await Promise.all(Array.from({ length: IN_FLIGHT }, loop))
    if (payment === 'emit' || payment === 'outbox')
      await until('all events are handled', () => handledIds.size >= calls)
    return { perSecond: (1_000 * calls) / (performance.now() - startedAt), updates }
  },
}

export type DurableRequests = typeof handlers

serveRequests(handlers)
