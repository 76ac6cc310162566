/**
 * The wallets of the soak and of the test with real processes. A transfer debits one wallet and emits an event. The
 * group `credits` then credits the other wallet, and the group `mailer` only records the event.
 *
 * This file takes shoal as an argument, because the soak also runs the clients and the groups on the previous release.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import type * as main from '../../../src/index.ts'
import type * as keyed from '../../../src/keyed/index.ts'
import { type Delivery, GROUPS, type Group, OPENING_BALANCE, type Outcome, type Transfer } from './wallet-ledger.ts'

type Shoal = Pick<typeof main, 'defineService' | 'event' | 'isRpcError' | 'method'> & Pick<typeof keyed, 'keyedState'>

interface Wallet {
  readonly balance: number
  readonly debits: number
}

const NEW_WALLET: Wallet = { balance: OPENING_BALANCE, debits: 0 }
const TIMEOUT_MS = 5_000
/** On a busy machine, the store can need several attempts to connect. */
const START_TIMEOUT_MS = 300_000
const BACKOFF_MS = 100

function defineWallets({ defineService, event, method }: Shoal, version: string) {
  return defineService(
    'wallets',
    { version, errors: { TOO_LOW: z.object({ balance: z.number() }) } },
    {
      transfer: method<[Transfer], number>({ key: ({ from }) => from, timeout: TIMEOUT_MS }),
      credit: method<[Omit<Transfer, 'from'>], void>({ key: ({ to }) => to, timeout: TIMEOUT_MS }),
      debited: event<Transfer & { readonly debit: number }>({ groups: [...GROUPS] }),
    },
  )
}

/** The parts of the application. A node can run any of them. */
export class WalletProgram {
  readonly #shoal: Shoal
  readonly #contract: ReturnType<typeof defineWallets>

  constructor(shoal: Shoal, version = '1.0.0') {
    this.#shoal = shoal
    this.#contract = defineWallets(shoal, version)
  }

  async provide(node: main.ShoalNode, store: keyed.KeyedStore): Promise<void> {
    const Wallets = this.#contract
    const wallets = this.#shoal.keyedState<Wallet>(node, Wallets, { store })
    await node.provide(
      Wallets,
      {
        transfer: ({ id, from, to, amount }) =>
          wallets.updateOnce(
            from,
            { id: `client:${id}`, input: { to, amount } },
            ({ balance, debits } = NEW_WALLET) => {
              if (balance < amount) throw Wallets.errors.TOO_LOW({ balance })
              wallets.emit(Wallets.events.debited, { id, from, to, amount, debit: debits + 1 })
              return { state: { balance: balance - amount, debits: debits + 1 }, result: debits + 1 }
            },
          ),
        credit: ({ id, to, amount }) =>
          wallets.updateOnce(to, { id, input: amount }, (wallet = NEW_WALLET) => ({
            state: { ...wallet, balance: wallet.balance + amount },
            result: undefined,
          })),
      },
      { startTimeout: START_TIMEOUT_MS },
    )
  }

  /** Calls `record` at the end of each successful run of the group's handler. */
  async subscribe(node: main.ShoalNode, group: Group, record: (delivery: Delivery) => void): Promise<void> {
    const wallets = node.stub(this.#contract)
    await node.subscribe(
      this.#contract.events.debited,
      async ({ id, to, amount, debit }, _name, { id: eventId }) => {
        if (group === 'credits') await wallets.credit({ id: eventId, to, amount })
        record({ group, id, eventId, debit, at: Date.now() })
      },
      { group },
    )
  }

  /** Repeats a transfer until a wallet has applied or rejected it. Resolves with `undefined` once `isStopped` is true. */
  async transfer(
    caller: main.ShoalNode | main.Client,
    transfer: Transfer,
    isStopped: () => boolean = () => false,
  ): Promise<Outcome | undefined> {
    const { isRpcError } = this.#shoal
    do {
      try {
        return { type: 'applied', debit: await caller.stub(this.#contract).transfer(transfer) }
      } catch (error) {
        if (isRpcError(error, this.#contract.errors.TOO_LOW)) return { type: 'rejected', ...error.remote.data }
        // No repeat can help after these errors, so they would otherwise show only as a test that hangs.
        if (!isRpcError(error) || ['ID_REUSED', 'INVALID_ARGUMENT'].includes(String(error.remote?.code))) throw error
      }
      await sleep(BACKOFF_MS)
    } while (!isStopped())
    return undefined
  }
}
