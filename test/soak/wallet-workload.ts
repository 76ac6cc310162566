/**
 * Transfers between wallets. Every process sends transfers and is a member of both groups. Only a process with the
 * setting `providesWallets` opens their table, because the previous release cannot read the rows of `updateOnce`.
 */
import type { KeyedStore } from '../../src/keyed/index.ts'
import { GROUPS, randomTransfer } from '../support/add-ons/wallet-ledger.ts'
import { WalletProgram } from '../support/add-ons/wallets.ts'
import { unreliably } from './database.ts'
import { walletsFile } from './wallet-checker.ts'
import type { Workload, WorkloadParts } from './workload.ts'

/** With so few wallets, each has enough operations to move them into receipts within the first round. */
const WALLET_COUNT = 8
/** The fraction of the answered transfers that are sent again, as by a client that has lost the answer. */
const REPEATED = 0.2

export async function startWalletWorkload(parts: WorkloadParts): Promise<Pick<Workload['operations'], 'transfer'>> {
  const { shoal, node, write, random, providesWallets, isLeaving } = parts
  const program = new WalletProgram(shoal)
  if (providesWallets) await program.provide(node, unreliableStore(parts))
  for (const group of GROUPS) {
    await program.subscribe(node, group, (delivery) => {
      write({ type: 'delivered', delivery })
      if (group === 'credits') write({ type: 'executed', id: delivery.id })
    })
  }

  return {
    async transfer({ id }) {
      const transfer = randomTransfer(random, id, WALLET_COUNT)
      write({ type: 'transferring', transfer })
      const send = async () => {
        const outcome = await program.transfer(node, transfer, isLeaving)
        if (outcome !== undefined) write({ type: 'transferred', id, outcome })
        return outcome
      }
      const outcome = await send()
      if (outcome === undefined) return { outcome: 'maybe', code: 'CLOSED' }
      if (random() < REPEATED) await send()
      return outcome.type === 'applied' ? { outcome: 'ok' } : { outcome: 'no', code: 'TOO_LOW' }
    },
  }
}

function unreliableStore({ shoal, databaseFolder, random }: WorkloadParts): KeyedStore {
  const store = shoal.sqliteStore(walletsFile(databaseFolder), 'wallets')
  return {
    ...store,
    load: (key) => unreliably(random, () => store.load(key)),
    save: (...args) => unreliably(random, () => store.save(...args)),
  }
}
