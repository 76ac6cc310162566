/** One process of `transfers.full.test.ts`: a provider of the wallets, a member of a group, or a client. */
import { appendFileSync } from 'node:fs'
import { serveRequests } from '../../../harness/serve-requests.ts'
import {
  closeOnSignal,
  createClient,
  createNode,
  defineService,
  event,
  isRpcError,
  method,
} from '../../../src/index.ts'
import { keyedState, postgresStore, sqliteStore } from '../../../src/keyed/index.ts'
import type { Group, Outcome, Transfer } from '../../support/add-ons/wallet-ledger.ts'
import { WalletProgram } from '../../support/add-ons/wallets.ts'

export type Role = 'wallets' | Group | 'client'

export interface Settings {
  readonly role: Role
  readonly version: string
  /** A client binds no address. */
  readonly bind: string
  readonly seeds: readonly string[]
  /** The URL of a PostgreSQL database, or the path of an SQLite file. */
  readonly database: string
  /** The file to which a member of a group appends each event that it has handled. */
  readonly journal: string
}

export interface Requests {
  /** Answers once the process has started. */
  ready(): void
  /** Only a client answers this request. It repeats the transfer until a wallet has applied or rejected it. */
  transfer(transfer: Transfer): Promise<Outcome | undefined>
}

const { role, version, bind, seeds, database, journal }: Settings = JSON.parse(process.argv[2]!)
const program = new WalletProgram({ defineService, event, isRpcError, keyedState, method }, version)
const options = { cluster: 'wallets', seeds }

if (role === 'client') {
  const client = await createClient(options)
  closeOnSignal(client)
  serveRequests({ ready() {}, transfer: (transfer) => program.transfer(client, transfer) } satisfies Requests)
} else {
  const node = await createNode({ ...options, bind })
  closeOnSignal(node)
  if (role === 'wallets') {
    const store = database.startsWith('postgres')
      ? postgresStore(database, 'wallets')
      : sqliteStore(database, 'wallets')
    await program.provide(node, store)
  } else {
    // The write is synchronous, so SIGKILL cannot lose the record of an event that was acknowledged.
    await program.subscribe(node, role, (delivery) => appendFileSync(journal, `${JSON.stringify(delivery)}\n`))
  }
  serveRequests({ ready() {} })
}
