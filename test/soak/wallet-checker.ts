/** Collects the transfers of a soak from its journals, and judges them against the table of the wallets. */
import { join } from 'node:path'
import { checkLedger, type Ledger, type WalletRow } from '../support/add-ons/wallet-ledger.ts'
import type { Check } from './checker.ts'
import type { TimedEntry } from './journal.ts'

export function walletsFile(folder: string): string {
  return join(folder, 'wallets.db')
}

export function ledgerOf(entries: readonly TimedEntry[], rows: readonly WalletRow[]): Ledger {
  const answers = Map.groupBy(
    entries.filter((entry) => entry.type === 'transferred'),
    ({ id }) => id,
  )
  return {
    transfers: entries
      .filter((entry) => entry.type === 'transferring')
      .map(({ transfer }) => ({
        ...transfer,
        outcomes: answers.get(transfer.id)?.map(({ outcome }) => outcome) ?? [],
      })),
    deliveries: entries.filter((entry) => entry.type === 'delivered').map(({ delivery }) => delivery),
    rows,
  }
}

export function checkWallets(ledger: Ledger): Check[] {
  const missing = Object.entries(walletCounts(ledger)).filter(([, count]) => count === 0)
  return [
    ...checkLedger(ledger),
    {
      rule: 'Transfers were rejected and repeated, and events were repeated',
      violations: missing.map(([title]) => `${title}: 0`),
    },
  ]
}

/** Counts what must have happened for the rules to mean anything. */
export function walletCounts({ transfers, deliveries }: Ledger): Record<string, number> {
  const firstDeliveries = new Set(deliveries.map(({ group, id }) => `${group} ${id}`))
  return {
    'Transfers that a wallet rejected': transfers.filter(({ outcomes }) => outcomes[0]?.type === 'rejected').length,
    'Transfers that were answered twice': transfers.filter(({ outcomes }) => outcomes.length > 1).length,
    'Events of transfers that a group handled again': deliveries.length - firstDeliveries.size,
  }
}
