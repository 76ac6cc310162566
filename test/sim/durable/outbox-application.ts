/** The service of the simulation of durable events, with its subscribers, its caller and its unreliable store. */
import { z } from 'zod'
import { currentCall, defineService, event, isRpcError, method, type ShoalNode } from '../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore } from '../../../src/keyed/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import { OUTBOX_BUGS, type OutboxBugName } from './outbox-bugs.ts'
import {
  type Account,
  type Answer,
  type Change,
  GROUPS,
  type Group,
  type Ledger,
  type Operation,
  RULES,
} from './outbox-ledger.ts'
import { isReceipt, type Rows } from './rows.ts'
import { never, type World } from './world.ts'

/** The node of one process. */
export interface Process {
  readonly node: ShoalNode
  isDead: boolean
}

type Request = Omit<Operation, 'kind' | 'answers'>

/** JSON cannot store these values. */
const RICH_VALUES = { at: new Date(5), big: 2n ** 70n }
/** A booking above this amount emits two events. */
const LARGE_AMOUNT = 5
const NEW_ACCOUNT: Account = { balance: 0, number: 0 }

const callOptions = { key: ({ key }: Request): string => key, timeout: 8_000 }
const Accounts = defineService(
  'accounts',
  { version: '1.0.0', errors: { TOO_LOW: z.object({ balance: z.bigint(), nonce: z.number() }) } },
  {
    book: method<[Request], Answer>({ ...callOptions, idempotent: true }),
    note: method<[Request], Answer>({ ...callOptions, idempotent: true }),
    close: method<[Request], Answer>(callOptions),
    read: method<[string], Account | undefined>({ idempotent: true }),
    changed: event<Change & typeof RICH_VALUES>({ groups: [...GROUPS] }),
  },
)

export class Application {
  /** The table as it really is. */
  readonly rows: Rows = memoryStore({ trackAttempts: true }) as Rows
  readonly savedKeys: Set<string> = new Set()
  /** Every second seed remembers its operations for ever. */
  readonly rememberFor: number | undefined
  hasFaults = true
  isStoreDown = false
  readonly #world: World
  readonly #net: TestNetwork
  readonly #ledger: Ledger
  readonly #bug: OutboxBugName | undefined
  /** The fraction of the queries that throw. */
  readonly #failureRate: number

  constructor(world: World, net: TestNetwork, ledger: Ledger, bug: OutboxBugName | undefined) {
    this.#world = world
    this.#net = net
    this.#ledger = ledger
    this.#bug = bug
    this.rememberFor = world.seed % 2 === 0 ? 3_600_000 : undefined
    this.#failureRate = world.pick([0, 0.03, 0.1, 0.25])
  }

  async provide(process: Process): Promise<void> {
    const world = this.#world
    const maxEvents = world.pick([8, 1_000, 1_000])
    const accounts = keyedState<Account>(process.node, Accounts, { store: this.#storeOf(process), maxEvents })
    const emit = (change: Change): void => {
      const tenant = this.#bug === 'no-tenant' ? '' : currentCall()!.headers['tenant']!
      accounts.emit(Accounts.events.changed, { ...change, ...RICH_VALUES }, { headers: { tenant } })
    }
    const operationOf = (input: Request) => {
      const id = this.#bug === 'new-id-for-each-attempt' ? String(world.upTo(1)) : input.id
      return { id, input, rememberFor: this.rememberFor }
    }
    const tooLow = ({ balance }: Account): Error =>
      Accounts.errors.TOO_LOW({ balance: BigInt(balance), nonce: world.upTo(1) })

    await process.node.provide(Accounts, {
      book: (request) =>
        accounts.updateOnce<Answer>(request.key, operationOf(request), (before = NEW_ACCOUNT) => {
          const { key, id, amount } = request
          const balance = before.balance + amount
          let number = before.number + 1
          emit({ key, id, number, amount }) // A rejection must discard this event.
          if (balance < 0) throw tooLow(before)
          if (amount > LARGE_AMOUNT) emit({ key, id: `${id}+`, number: ++number, amount: 0 })
          return { state: { balance, number }, result: { type: 'booked', balance, nonce: world.upTo(1) } }
        }),
      note: (request) =>
        accounts.updateOnce(request.key, operationOf(request), (before = NEW_ACCOUNT) => {
          throw tooLow(before)
        }),
      async close({ key, id }) {
        const isErased = await accounts.delete(key, ({ number }) => {
          emit({ key, id, number: number + 1 })
          return true
        })
        return { type: isErased ? 'closed' : 'missing' }
      },
      read: (key) => accounts.get(key, { maxAge: 0 }),
    })
  }

  /** A subscriber without a group gets only best-effort copies. */
  async subscribe(process: Process, group?: Group): Promise<void> {
    const world = this.#world
    await process.node.subscribe(
      Accounts.events.changed,
      async ({ at, big, ...change }, _name, { id }) => {
        const hasData = at instanceof Date && big === RICH_VALUES.big
        const hasTenant = currentCall()?.headers['tenant'] === tenantOf(change.id.replace('+', ''))
        world.check(hasData && hasTenant, RULES.data, `an event of ${change.id} has changed`)
        this.#ledger.checkId(change, id)
        if (group === undefined) return world.count('copy for a subscriber without a group')
        const handling = this.#handle(process, group, change, id)
        await (this.#bug === 'early-acknowledgement' ? void handling.catch(() => {}) : handling)
      },
      group === undefined ? {} : { group, retries: world.pick([0, 5]) },
    )
  }

  /** Sends an operation once, and records its answer if there is one. */
  async send(caller: ShoalNode, operation: Operation, target: ShoalNode | undefined): Promise<void> {
    const { kind, answers, ...request } = operation
    const options = { headers: { tenant: tenantOf(request.id) }, ...(target && { nodes: [target.name] }) }
    try {
      answers.push(await caller.stub(Accounts).$with(options)[kind](request))
    } catch (error) {
      if (isRpcError(error, Accounts.errors.TOO_LOW)) answers.push({ type: 'rejected', ...error.remote.data })
      else this.#world.count(`error: ${(isRpcError(error) && error.remote?.code) || 'call'}`)
    }
  }

  read(caller: ShoalNode, key: string): Promise<Account | undefined> {
    return caller.stub(Accounts).read(key)
  }

  async #handle(process: Process, group: Group, change: Change, eventId: string): Promise<void> {
    const world = this.#world
    await this.#net.sleep(this.hasFaults && world.chance(0.02) ? 12_000 : world.upTo(40))
    if (process.isDead) return
    if (this.hasFaults && world.chance(0.1)) {
      world.count('handler failure')
      throw new Error('the handler failed on purpose')
    }
    this.#ledger.recordHandled(group, change, eventId)
  }

  #storeOf(process: Process): KeyedStore {
    const rows: Rows = { ...this.rows, ...(this.#bug && OUTBOX_BUGS[this.#bug].rows?.(this.rows)) }
    return {
      ...rows,
      load: (key) => this.#query(process, () => rows.load(key)),
      due: (...args) => this.#query(process, () => rows.due(...args)),
      save: (key, next, previous) => {
        if (isReceipt(key) && !this.savedKeys.has(key)) this.#world.count('receipt')
        this.savedKeys.add(key)
        return this.#query(process, () => rows.save(key, next, previous))
      },
    }
  }

  /** A query can throw before its effect, after its effect, or with an effect that comes later. */
  async #query<Result>(process: Process, execute: () => Result): Promise<Result> {
    const [world, net] = [this.#world, this.#net]
    if (process.isDead) return never()
    const fails =
      this.hasFaults &&
      (this.isStoreDown ? 'before' : world.chance(this.#failureRate) && world.pick(['before', 'after', 'late']))
    await net.sleep(world.upTo(15))
    if (fails === 'late') void net.sleep(world.upTo(3_000)).then(() => execute() === true && world.count('late commit'))
    if (fails === 'before' || fails === 'late') throw new Error('the connection closed during the query')
    const result = execute()
    await net.sleep(world.upTo(15))
    if (process.isDead) return never()
    if (fails === 'after') throw new Error('the connection closed after the query')
    return result
  }
}

function tenantOf(operationId: string): string {
  return `tenant-${operationId}`
}
