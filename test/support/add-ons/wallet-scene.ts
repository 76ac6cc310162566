/** A test network whose nodes keep wallets in one store, for the tests of `updateOnce` and of the stored format. */
import { onTestFinished } from 'vitest'
import { z } from 'zod'
import { type Contract, defineService, event, method, type ShoalError, type ShoalNode } from '../../../src/index.ts'
import {
  type KeyedStore,
  type KeyedStoreOptions,
  type KeyedStoreState,
  keyedState,
  memoryStore,
  type SavedRow,
} from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

export interface Wallet {
  readonly balance: number
  readonly $alarms?: { readonly remind?: number }
}
export type Operation = Parameters<KeyedStoreState<Wallet>['updateOnce']>[1]
type NodeOptions = NonNullable<Parameters<TestNetwork['node']>[0]>

export const DAY_MS = 86_400_000
export const EMPTY: Wallet = { balance: 0 }

export const Wallets: Contract = defineService(
  'wallets',
  { version: '1.0.0', errors: { TOO_LOW: z.object({ missing: z.number() }) } },
  { pay: method(), refund: method(), changed: event({ groups: ['mailer'] }) },
)
export const CHANGED = Wallets.events['changed'] as Parameters<KeyedStoreState<Wallet>['emit']>[0] as never
export const tooLow = (data: object, message?: string): Error => Wallets.errors['TOO_LOW']?.(data, message) as Error

export interface Server {
  readonly node: ShoalNode
  readonly wallets: KeyedStoreState<Wallet>
  /** Adds `amount` to a wallet, and resolves with its new balance. It rejects with TOO_LOW instead of going below 0. */
  add(key: string, id: string, amount?: number, more?: Partial<Operation>): Promise<number>
  /** Runs `work` inside the handler of a method. */
  inMethod<Result>(name: 'pay' | 'refund', work: () => Promise<Result>): Promise<Result>
}

export class WalletScene {
  readonly net: TestNetwork = createTestNetwork({ latencyMs: 1 })
  /** The latest saved row of each key. */
  readonly rows: Map<string, SavedRow> = new Map()
  readonly faults: ShoalError[] = []
  readonly store: Required<KeyedStore>

  constructor() {
    const store = memoryStore()
    this.store = {
      ...store,
      save: (key, next, previous) => store.save(key, next, previous) === true && Boolean(this.rows.set(key, next)),
    }
    onTestFinished(() => this.net.close())
  }

  /** The methods in `store` replace those of the scene's store. */
  async start(
    options: Partial<Omit<KeyedStoreOptions<Wallet>, 'store'>> & { store?: Partial<KeyedStore> } = {},
    nodeOptions: NodeOptions = {},
  ): Promise<Server> {
    const node = await this.net.node({ logger: { debug() {}, info() {}, warn() {}, error() {} }, ...nodeOptions })
    node.on('fault', (fault) => void this.faults.push(fault as ShoalError))
    const wallets = keyedState<Wallet>(node, Wallets, { ...options, store: { ...this.store, ...options.store } })
    let handler: () => unknown = () => {}
    await this.net.run(node.provide(Wallets, { pay: () => handler(), refund: () => handler() }))
    await this.net.settled()
    return {
      node,
      wallets,
      add: (key, id, amount = 1, more = {}) =>
        wallets.updateOnce(key, { id, input: amount, ...more }, (wallet = EMPTY) => {
          const balance = wallet.balance + amount
          if (balance < 0) throw tooLow({ missing: -balance })
          return { state: { ...wallet, balance }, result: balance }
        }),
      inMethod: (name, work) => {
        handler = work
        return this.net.run(node.callCb('wallets', name, [], { nodes: [node.name] })) as never
      },
    }
  }

  /** Resolves with the result of `work`, or with the code of its error. */
  outcome(work: Promise<unknown>): Promise<unknown> {
    return this.net.run(work.catch((error) => error.remote?.code ?? error.code ?? error.message))
  }

  /** Adds 1 under each of the IDs `<prefix>0` and so on, all at once, and gives the receipts time to be saved. */
  async addMany(
    server: Server,
    key: string,
    prefix: string,
    count: number,
    more?: Partial<Operation>,
  ): Promise<number[]> {
    const ids = Array.from({ length: count }, (_, index) => `${prefix}${index}`)
    const results = await this.net.run(Promise.all(ids.map((id) => server.add(key, id, 1, more))))
    await this.net.advance(100)
    return results
  }

  /** Changes a row as an operator would with SQL. */
  write(key: string, columns: Partial<SavedRow>): void {
    const previous = this.rows.get(key)
    const row = { json: null, shape: 0, dueAt: null, alarms: null, ...previous, version: (previous?.version ?? 0) + 1 }
    void this.store.save(key, { ...row, ...columns }, previous)
  }

  /** Returns the keys of the receipts that are not deleted. */
  receiptKeys(): string[] {
    return [...this.rows].filter(([key, { json }]) => key.includes('$shoal:') && json !== null).map(([key]) => key)
  }

  balanceOf(key: string): number | undefined {
    return JSON.parse(this.rows.get(key)?.json ?? '{}').balance
  }
}
