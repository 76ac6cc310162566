/**
 * Judges the transfers of `wallets.ts`. It computes each balance from what the clients and the groups have recorded, and
 * compares the result with the table. It knows nothing of how shoal stores events and operations.
 */
import { DatabaseSync } from 'node:sqlite'
import { isDeepStrictEqual } from 'node:util'
import { type Random, randomInt } from '../../../src/base/random.ts'

export const GROUPS = ['credits', 'mailer'] as const
export type Group = (typeof GROUPS)[number]

/** The balance of a wallet that has no row yet. */
export const OPENING_BALANCE = 1_000
/** Most amounts are small, so wallets can pay while a fault delays their credits. Many large amounts are rejected. */
const AMOUNT_MAX = { small: 5, large: 2 * OPENING_BALANCE } as const

/** Selects the wallets without their receipts, as the manual advises. Both SQLite and PostgreSQL accept this query. */
export const SELECT_WALLETS = `SELECT id, state ->> 'balance' AS balance, shoal_alarms AS alarms FROM wallets
  WHERE state IS NOT NULL AND shoal_shape <> 19999`

export interface Transfer {
  readonly id: string
  readonly from: string
  readonly to: string
  readonly amount: number
}

/** `debit` counts the applied transfers of the paying wallet, from 1. */
export type Outcome =
  { readonly type: 'applied'; readonly debit: number } | { readonly type: 'rejected'; readonly balance: number }

/** A group has handled the event of the transfer `id`. `at` is the time in ms since 1970. */
export interface Delivery {
  readonly group: Group
  readonly id: string
  readonly eventId: string
  readonly debit: number
  readonly at: number
}

export interface WalletRow {
  readonly id: string
  readonly balance: number | string
  readonly alarms: string | null
}

export interface Ledger {
  /** Every transfer that was sent, with each answer that its client got. A killed client can leave none. */
  readonly transfers: readonly (Transfer & { readonly outcomes: readonly Outcome[] })[]
  readonly deliveries: readonly Delivery[]
  /** The table, after the last transfer. */
  readonly rows: readonly WalletRow[]
}

export interface LedgerCheck {
  readonly rule: string
  /** Empty if the rule holds. */
  readonly violations: readonly string[]
}

export function randomTransfer(random: Random, id: string, walletCount: number): Transfer {
  const wallet = (): string => `wallet-${randomInt(random, walletCount)}`
  const amount = 1 + randomInt(random, AMOUNT_MAX[random() < 0.05 ? 'large' : 'small'])
  return { id, from: wallet(), to: wallet(), amount }
}

export function readSqliteWallets(path: string): WalletRow[] {
  const database = new DatabaseSync(path, { readOnly: true, timeout: 60_000 })
  try {
    return database.prepare(SELECT_WALLETS).all() as unknown as WalletRow[]
  } finally {
    database.close()
  }
}

/** Lists the wallets with an event that `group` has yet to handle. */
export function walletsWaitingFor(group: Group, rows: readonly WalletRow[]): string[] {
  return rows.filter(({ alarms }) => alarms?.includes(`"shoal:events:${group}"`)).map(({ id }) => id)
}

export function checkLedger({ transfers, deliveries, rows }: Ledger): LedgerCheck[] {
  const deliveriesById = Map.groupBy(deliveries, ({ id }) => id)
  // Only its event shows whether a transfer without an answer was applied.
  const applied = transfers.flatMap((transfer) => {
    const events = deliveriesById.get(transfer.id) ?? []
    const [first] = [...transfer.outcomes, ...events]
    return first !== undefined && 'debit' in first ? { ...transfer, debit: first.debit, events } : []
  })
  const appliedIds = new Set(applied.map(({ id }) => id))
  const surplus = rows.reduce((sum, { balance }) => sum + Number(balance) - OPENING_BALANCE, 0)
  return [
    { rule: 'Money is conserved', violations: surplus === 0 ? [] : [`the sum has changed by ${surplus}`] },
    { rule: 'Each balance matches the applied transfers', violations: wrongBalances(applied, rows) },
    {
      rule: 'Each repeat of a transfer got the first answer',
      violations: transfers
        .filter(({ outcomes }) => outcomes.some((outcome) => !isDeepStrictEqual(outcome, outcomes[0])))
        .map(({ id, outcomes }) => `transfer ${id} got ${JSON.stringify(outcomes)}`),
    },
    {
      rule: 'Each group handled the event of each applied transfer',
      violations: applied.flatMap(({ id, events }) =>
        GROUPS.filter((group) => !events.some((event) => event.group === group)).map(
          (group) => `'${group}' missed transfer ${id}`,
        ),
      ),
    },
    {
      rule: 'Only applied transfers had an event',
      violations: [...deliveriesById.keys()].filter((id) => !appliedIds.has(id)).map((id) => `transfer ${id} had one`),
    },
    {
      rule: 'Each transfer had only one event',
      violations: applied
        .filter(({ debit, events }) =>
          events.some((each) => each.eventId !== events[0]?.eventId || each.debit !== debit),
        )
        .map(({ id, debit, events }) => `transfer ${id} was debit ${debit}, and had ${JSON.stringify(events)}`),
    },
    { rule: 'Each group handled the events of a wallet in order', violations: wrongOrders(applied) },
  ]
}

function wrongBalances(applied: readonly Transfer[], rows: readonly WalletRow[]): string[] {
  const stored = new Map(rows.map(({ id, balance }) => [id, Number(balance)]))
  const expected = new Map(rows.map(({ id }) => [id, OPENING_BALANCE]))
  for (const { from, to, amount } of applied) {
    expected.set(from, (expected.get(from) ?? OPENING_BALANCE) - amount)
    expected.set(to, (expected.get(to) ?? OPENING_BALANCE) + amount)
  }
  return [...expected]
    .filter(([id, balance]) => stored.get(id) !== balance || balance < 0)
    .map(([id, balance]) => `${id} has ${stored.get(id)}, and its transfers give ${balance}`)
}

/** An event can be repeated at any later time, so only the first time that a group has handled it counts. */
function wrongOrders(applied: readonly (Transfer & { debit: number; events: readonly Delivery[] })[]): string[] {
  const violations: string[] = []
  for (const [wallet, unsorted] of Map.groupBy(applied, ({ from }) => from)) {
    const debits = unsorted.toSorted((a, b) => a.debit - b.debit)
    const misplaced = debits.find(({ debit }, index) => debit !== index + 1)
    if (misplaced !== undefined) violations.push(`${wallet} skips or repeats a number at debit ${misplaced.debit}`)
    for (const group of GROUPS) {
      let previousAt = 0
      for (const { debit, events } of debits) {
        const times = events.filter((event) => event.group === group).map(({ at }) => at)
        if (times.length === 0) continue
        if (Math.min(...times) < previousAt) violations.push(`'${group}' handled debit ${debit} of ${wallet} too early`)
        previousAt = Math.min(...times)
      }
    }
  }
  return violations
}
