/**
 * Judges a run of the simulation of durable events. The ledger knows nothing of the stored format: it replays what each
 * group has handled, and compares the result with the answers and with the saved state.
 */
import { isDeepStrictEqual } from 'node:util'
import type { World } from './world.ts'

export const GROUPS = ['audit', 'mail'] as const
export type Group = (typeof GROUPS)[number]

export const RULES = {
  data: 'an event keeps its data and its headers',
  ids: 'an event keeps its own ID',
  order: 'each group handles every event of a key in order',
  once: 'an operation is decided once',
  atomic: 'an event is saved if and only if its change is saved',
  live: 'every event is delivered and every operation is answered',
  bounded: 'a row does not keep what is delivered or forgotten',
} as const

export interface Account {
  readonly balance: number
  /** The number of the latest event, counted from the creation of the account. */
  readonly number: number
}

export interface Change {
  readonly key: string
  /** The ID of the operation. Its second event has this ID with a `+`. */
  readonly id: string
  readonly number: number
  /** Undefined if the account was deleted. */
  readonly amount?: number
}

/** `nonce` is random, so a second decision of an operation gives another answer. */
export type Answer =
  | { readonly type: 'booked'; readonly balance: number; readonly nonce: number }
  | { readonly type: 'rejected'; readonly balance: bigint; readonly nonce: number }
  | { readonly type: 'closed' | 'missing' }

/** A `note` is always rejected. Notes make a key busy enough to move its operations into receipts. */
export interface Operation {
  readonly kind: 'book' | 'note' | 'close'
  readonly id: string
  readonly key: string
  readonly amount: number
  readonly answers: Answer[]
}

export class Ledger {
  readonly operations: Operation[] = []
  readonly #world: World
  /** The events that each group has handled, by their ID, in the order in which they were first handled. */
  readonly #handled: Record<Group, Map<string, Change>> = { audit: new Map(), mail: new Map() }
  readonly #idsByName = new Map<string, string>()
  readonly #namesById = new Map<string, string>()

  constructor(world: World) {
    this.#world = world
  }

  /** Call this for each event that any subscriber receives. */
  checkId(change: Change, eventId: string): void {
    const name = `event ${change.number} of ${change.id}`
    const isUnique =
      this.#idsByName.getOrInsert(name, eventId) === eventId && this.#namesById.getOrInsert(eventId, name) === name
    this.#world.check(isUnique, RULES.ids, `${name} has the ID ${eventId}`)
  }

  recordHandled(group: Group, change: Change, eventId: string): void {
    this.#world.count(this.#handled[group].has(eventId) ? 'repeated delivery' : 'first delivery')
    this.#handled[group].getOrInsert(eventId, change)
  }

  /** Call this after all events of the key were delivered. */
  checkKey(key: string, saved: Account | undefined): void {
    const world = this.#world
    const [events = [], others] = GROUPS.map((group) =>
      [...this.#handled[group].values()].filter((it) => it.key === key),
    )
    world.check(isDeepStrictEqual(events, others), RULES.order, `the groups differ for ${key}`)
    let account: Account | undefined
    /** The balance after each event. */
    const balances = new Map<string, number | undefined>()
    for (const { id, number, amount } of events) {
      const previous = account?.number ?? 0
      world.check(number === previous + 1, RULES.order, `${id} has the number ${number} after ${previous}`)
      world.check(!balances.has(id), RULES.once, `${id} was applied twice`)
      account = amount === undefined ? undefined : { balance: (account?.balance ?? 0) + amount, number }
      balances.set(id, account?.balance)
    }
    const states = `the events of ${key} give ${JSON.stringify(account)}, but its state is ${JSON.stringify(saved)}`
    world.check(isDeepStrictEqual(account, saved), RULES.atomic, states)
    for (const operation of this.operations) if (operation.key === key) this.#checkAnswers(operation, balances)
  }

  #checkAnswers({ kind, id, answers }: Operation, balances: ReadonlyMap<string, number | undefined>): void {
    const world = this.#world
    const [answer] = answers
    // A deletion has no ID, so its caller cannot repeat it.
    world.check(answer !== undefined || kind === 'close', RULES.live, `${id} has no answer`)
    if (answer === undefined) return
    world.count(`${kind}: ${answer.type}`)
    const agrees = answers.every((other) => isDeepStrictEqual(other, answer))
    world.check(agrees, RULES.once, `${id} got different answers`)
    const matches =
      answer.type === 'booked' ? balances.get(id) === answer.balance : balances.has(id) === (answer.type === 'closed')
    world.check(matches, RULES.atomic, `the answer '${answer.type}' of ${id} does not match the events`)
  }
}
