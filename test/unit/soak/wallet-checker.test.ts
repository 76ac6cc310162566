/** The checker of the transfers between wallets, with journals that break each of its rules. */
import { expect, it } from 'vitest'
import type { Entry, TimedEntry } from '../../soak/journal.ts'
import { checkWallets, ledgerOf } from '../../soak/wallet-checker.ts'
import type { Delivery, Group } from '../../support/add-ons/wallet-ledger.ts'

const sent = (id: string, amount: number): Entry => ({
  type: 'transferring',
  transfer: { id, from: 'a', to: 'b', amount },
})
const applied = (id: string, debit: number): Entry => ({ type: 'transferred', id, outcome: { type: 'applied', debit } })
const handled = (group: Group, id: string, debit: number, fields: Partial<Delivery> = {}): Entry => ({
  type: 'delivered',
  delivery: { group, id, debit, eventId: `event-${id}`, at: 10 * debit, ...fields },
})

const LAST_MAIL = handled('mailer', 'unanswered', 2)
/** The clients of the last two transfers were killed, and only the first of those two was applied. */
const HEALTHY: readonly Entry[] = [
  ...[sent('first', 100), applied('first', 1), applied('first', 1)],
  ...[handled('credits', 'first', 1), handled('mailer', 'first', 1), handled('mailer', 'first', 1, { at: 99 })],
  ...[sent('large', 5_000), { type: 'transferred', id: 'large', outcome: { type: 'rejected', balance: 900 } } as const],
  ...[sent('unanswered', 10), handled('credits', 'unanswered', 2), LAST_MAIL],
  sent('lost', 1),
]
const WITHOUT_LAST_MAIL = HEALTHY.filter((entry) => entry !== LAST_MAIL)

function brokenRules(entries: readonly Entry[], balances: Record<string, number> = { a: 890, b: 1_110 }): string[] {
  const rows = Object.entries(balances).map(([id, balance]) => ({ id, balance, alarms: null }))
  const timed = entries.map((entry): TimedEntry => ({ ...entry, at: 0 }))
  return checkWallets(ledgerOf(timed, rows)).flatMap(({ rule, violations }) => (violations.length > 0 ? rule : []))
}

it('accepts repeated answers, repeated events and transfers without an answer', () => {
  expect(brokenRules(HEALTHY)).toEqual([])
})

it('reports a credit that was applied twice', () => {
  expect(brokenRules(HEALTHY, { a: 890, b: 1_120 })).toContain('Money is conserved')
})

it('reports a lost transfer, which leaves the sum unchanged', () => {
  expect(brokenRules(HEALTHY, { a: 990, b: 1_010 })).toEqual(['Each balance matches the applied transfers'])
})

it.each<[string, readonly Entry[], RegExp]>([
  ['a repeat with another answer', [...HEALTHY, applied('first', 3)], /first answer/],
  ['a group that missed an event', WITHOUT_LAST_MAIL, /Each group handled the event of/],
  ['an event of a rejected transfer', [...HEALTHY, handled('mailer', 'large', 3)], /Only applied/],
  ['an event that changed its ID', [...HEALTHY, handled('mailer', 'first', 1, { eventId: 'other' })], /only one event/],
  ['an event that overtook another', [...WITHOUT_LAST_MAIL, handled('mailer', 'unanswered', 2, { at: 5 })], /in order/],
])('reports %s', (_title, entries, rule) => {
  expect(brokenRules(entries)).toEqual([expect.stringMatching(rule)])
})

it('reports a soak without transfers', () => {
  expect(brokenRules([], {})).toEqual([expect.stringMatching(/were rejected and repeated/)])
})
