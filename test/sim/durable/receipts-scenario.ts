/**
 * One seed of the simulation of receipts, which interleaves calls of `updateOnce`. Three nodes all own one key, as in a lasting partition.
 * Their queries take effect and answer at random times, throw, or commit after they have thrown. Nodes crash, their
 * clocks differ, the key is deleted, and days pass.
 *
 * The build under test moves operations into receipts at 3 instead of 32, so that a short run has many moves.
 */
import { z } from 'zod'
import type { ShoalNode } from '../../../src/index.ts'
import type { KeyedRow, KeyedStore, KeyedStoreState, SavedRow } from '../../../src/keyed/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import { importEditedBuild, type Shoal, type SourceEdit } from './build.ts'
import { ONCE, RECEIPT_BUGS, type ReceiptBug, type ReceiptBugName } from './receipts-bugs.ts'
import type { Rows } from './rows.ts'
import type { DurableSimulation } from './sweep.ts'
import { DAY_MS, never, SILENT, type World } from './world.ts'

const EARLY_MOVES: SourceEdit = { file: 'keyed/book/book.ts', from: 'MOVE_AT = 32', to: 'MOVE_AT = 3' }
const ROUNDS = 5
const STEPS_PER_ROUND = 40
const SKEW_MAX_MS = 5_000
/** The longest time for which a query or its answer travels. */
const TRAVEL_MAX_MS = 400
/** The values of `rememberFor`. */
const LIFETIMES: readonly (number | undefined)[] = [60_000, 3_600_000, undefined]
/** The receipts of the last key get a shortened key, which is cut in the middle of a surrogate pair. */
const KEYS = ['w', '', `${'€'.repeat(255)}😀${'k'.repeat(255)}`]
const ERRORS_OF_FAULTS = ['UNAVAILABLE', 'CONNECTION_LOST', 'CLOSED', 'DEADLINE_EXCEEDED', 'OVERLOADED']

let sharedBuild: Promise<Shoal> | undefined

export const RECEIPTS: DurableSimulation<ReceiptBugName> = {
  name: 'receipts',
  bugs: RECEIPT_BUGS,
  required: [
    'conflict',
    'late commit',
    'crash',
    'deletion',
    'repeated answer',
    'ID used again after it had expired',
    'receipt',
    'replaced receipt',
    'expired receipt',
    'purged row',
    'error: UNAVAILABLE',
    'error: CONNECTION_LOST',
  ],
  async prepare(name) {
    const bug = name && RECEIPT_BUGS[name]
    if (bug?.source === undefined) sharedBuild ??= importEditedBuild([EARLY_MOVES])
    const shoal = await (bug?.source === undefined ? sharedBuild! : importEditedBuild([EARLY_MOVES, bug.source]))
    return (world) => new Scenario(shoal, world, bug).run()
  },
}

/** The numbers of the runs that were saved. */
interface State {
  readonly runs: readonly number[]
}

/** One run of a change. A change can run several times for one call, and most of those runs have no effect. */
interface Run {
  readonly id: string
  readonly at: number
  readonly lifetimeMs: number
  /** Whether a save or an answer has shown this run. */
  isDecision: boolean
  isAnswered: boolean
}

interface Owner {
  readonly node: ShoalNode
  readonly state: KeyedStoreState<State>
  readonly reject: (run: number) => Error
  readonly life: { isOver: boolean }
}

class Scenario {
  readonly #shoal: Shoal
  readonly #world: World
  readonly #bug: ReceiptBug | undefined
  readonly #net: TestNetwork
  readonly #rows: Rows
  readonly #key: string
  /** The fraction of the queries that throw. */
  readonly #failureRate: number
  readonly #lifetimes: typeof LIFETIMES
  readonly #owners: Owner[] = []
  readonly #runs: Run[] = []
  readonly #savedKeys = new Set<string>()
  #hasFaults = true
  #skippedMs = 0
  #idCount = 0
  #pendingCalls = 0

  constructor(shoal: Shoal, world: World, bug: ReceiptBug | undefined) {
    this.#shoal = shoal
    this.#world = world
    this.#bug = bug
    this.#net = shoal.createTestNetwork({ seed: world.seed })
    this.#rows = shoal.memoryStore() as Rows
    this.#key = world.pick(KEYS)
    this.#failureRate = world.pick([0, 0.05, 0.15])
    this.#lifetimes = world.pick([LIFETIMES, LIFETIMES, LIFETIMES.slice(0, 2), [60_000], [undefined]])
  }

  async run(): Promise<void> {
    const net = this.#net
    try {
      await net.run(Promise.all([0, 1, 2].map((index) => this.#start(index))))
      for (let round = 0; round < ROUNDS; round++) {
        for (let step = 0; step < STEPS_PER_ROUND; step++) await this.#step()
        await this.#skipTime()
      }
      await net.advance(7_000)
      this.#hasFaults = false
      this.#world.check(this.#pendingCalls === 0, 'every call is answered', `${this.#pendingCalls} calls hang`)
      // A background query that is about to fail can still be running, and a call would share it.
      await net.advance(2 * TRAVEL_MAX_MS)
      for (let id = 0; id < this.#idCount; id++) await net.run(this.#call(id))
      this.#checkDecisions()
      if (!this.#lifetimes.includes(undefined)) await this.#checkExpiry()
    } finally {
      await net.close()
    }
  }

  async #step(): Promise<void> {
    const world = this.#world
    const dice = world.upTo(1)
    if (dice < 0.01) await this.#crash(world.pick([0, 1, 2]))
    else if (dice < 0.05) void this.#delete(world.pick(this.#owners))
    else if (dice < 0.45) void this.#call(this.#idCount++)
    else if (dice < 0.8) void this.#call(Math.max(0, this.#idCount - world.pick([1, 1, 2, 3])))
    else void this.#call(Math.floor(world.upTo(this.#idCount)))
    await this.#net.advance(world.pick([0, 0, 5, 20, 100]))
  }

  async #skipTime(): Promise<void> {
    const [world, net] = [this.#world, this.#net]
    const jumpMs = world.pick([0, 50_000, 61_000, 61_000, 3_600_000, 2 * DAY_MS])
    // A running query can cross a short jump. It must not outlast a deleted row, which is kept for a day.
    if (jumpMs > DAY_MS) await net.advance(8_000)
    net.skipWallTime(jumpMs)
    this.#skippedMs += jumpMs
    if (jumpMs <= DAY_MS) return
    await net.advance(5_000)
    const owner = this.#owners[0]!
    if (world.chance(0.5)) await net.run(this.#delete(owner))
    if (this.#rows.purge(owner.node.clock.wallTime()) > 0) world.count('purged row')
  }

  /** Each node provides a service of its own on the same table, so each node owns the key. */
  async #start(index: number): Promise<void> {
    const world = this.#world
    const errors = { REJECTED: z.object({ run: z.number() }) }
    const service = this.#shoal.defineService(`owner${index}`, { version: '1.0.0', errors }, {})
    const node = await this.#net.node({ logger: SILENT })
    const life = { isOver: false }
    const state = this.#shoal.keyedState<State>(withSkew(node, world.pick([0, 0, world.upTo(SKEW_MAX_MS)])), service, {
      store: this.#storeOf(life),
      maxAge: world.pick([0, 2_000, Number.POSITIVE_INFINITY]),
      maxKeys: world.pick([0, 100]),
    })
    await node.provide(service, {})
    this.#owners[index] = { node, state, life, reject: (run) => service.errors.REJECTED({ run }) }
  }

  async #crash(index: number): Promise<void> {
    const { node, life } = this.#owners[index]!
    life.isOver = true
    this.#net.crash(node)
    this.#world.count('crash')
    await this.#net.run(this.#start(index))
  }

  #delete({ state }: Owner): Promise<void> {
    return state.delete(this.#key).then(
      () => this.#world.count('deletion'),
      () => this.#world.count('failed deletion'),
    )
  }

  /** The result and the rejection of a change both have the number of their run. */
  async #call(idNumber: number): Promise<void> {
    const world = this.#world
    const id = `op${idNumber}`
    const { state, reject } = world.pick(this.#owners)
    const [rememberFor, isRejected] = [world.pick(this.#lifetimes), world.chance(0.25)]
    const lifetimeMs = rememberFor ?? Number.POSITIVE_INFINITY
    const startedAt = this.#now()
    this.#pendingCalls++
    const number = await state
      .updateOnce(this.#key, { id, input: id, rememberFor }, (before = { runs: [] }) => {
        const run = this.#runs.push({ id, at: this.#now(), lifetimeMs, isDecision: false, isAnswered: false }) - 1
        if (isRejected) throw reject(run)
        return { state: { runs: [...before.runs, run] }, result: run }
      })
      .catch(({ code, message, data }: { code: string; message: string; data: { run: number } }) => {
        if (code === 'REJECTED') return data.run
        world.count(`error: ${code}`)
        world.check(
          this.#hasFaults && ERRORS_OF_FAULTS.includes(code),
          'only a fault fails a call',
          `${id}: ${message}`,
        )
        return undefined
      })
    this.#pendingCalls--
    if (number === undefined) return
    const run = this.#runs[number]!
    world.count(run.isAnswered ? 'repeated answer' : 'first answer')
    world.check(run.id === id, 'a call gets the outcome of its own ID', `${id} got the outcome of ${run.id}`)
    // The stored end of an operation is rounded up to a second.
    const expiredMs = startedAt - (run.at + run.lifetimeMs + SKEW_MAX_MS + 1_000)
    world.check(expiredMs <= 0, 'an expired ID counts as new', `${id} got an outcome ${expiredMs} ms after its end`)
    run.isDecision = run.isAnswered = true
  }

  #storeOf(life: Owner['life']): KeyedStore {
    const rows = this.#rows
    const store: KeyedStore = {
      load: (key) => this.#query(life, () => rows.load(key)),
      due: (...args) => this.#query(life, () => rows.due(...args)),
      save: (...args) => this.#query(life, () => this.#commit(...args)),
    }
    return this.#bug?.save === undefined ? store : { ...store, save: this.#bug.save(store) }
  }

  /** A query can throw before its effect, after its effect, or with an effect that comes later. */
  async #query<Result>(life: Owner['life'], execute: () => Result): Promise<Result> {
    const [world, net] = [this.#world, this.#net]
    const travel = () => net.sleep(this.#hasFaults ? world.upTo(world.pick([1, 1, 5, 5, 5, 30, 30, TRAVEL_MAX_MS])) : 0)
    const fails = this.#hasFaults && world.chance(this.#failureRate) && world.pick(['before', 'after', 'late'])
    await travel()
    if (life.isOver) return never()
    if (fails === 'late')
      void net.sleep(world.upTo(world.pick([20, 500]))).then(() => execute() === true && world.count('late commit'))
    if (fails === 'before' || fails === 'late') throw new Error('the connection closed during the query')
    const result = execute()
    await travel()
    if (fails === 'after') throw new Error('the connection closed after the query')
    return result
  }

  #commit(key: string, next: SavedRow, previous: KeyedRow | undefined): boolean {
    const world = this.#world
    if (!this.#rows.save(key, next, previous)) {
      world.count('conflict')
      return false
    }
    this.#savedKeys.add(key)
    if (key === this.#key)
      for (const run of JSON.parse(next.json ?? '{}').runs ?? []) this.#runs[run]!.isDecision = true
    else world.count(next.json === null ? 'expired receipt' : next.version > 1 ? 'replaced receipt' : 'receipt')
    return true
  }

  #checkDecisions(): void {
    const decisions = this.#runs.filter(({ isDecision }) => isDecision)
    const latest = new Map<string, Run>()
    for (const run of decisions) {
      const earlier = latest.get(run.id)
      latest.set(run.id, run)
      if (earlier === undefined) continue
      const gapMs = Math.round(run.at - earlier.at)
      this.#world.count('ID used again after it had expired')
      this.#world.check(
        gapMs >= earlier.lifetimeMs - SKEW_MAX_MS,
        ONCE,
        `${run.id} was decided again after ${gapMs} ms`,
      )
    }
  }

  async #checkExpiry(): Promise<void> {
    const [net, { node, state }] = [this.#net, this.#owners[0]!]
    await net.run(state.delete(this.#key))
    await net.advance(2_000)
    net.skipWallTime(DAY_MS)
    await net.advance(65_000)
    this.#rows.purge(node.clock.wallTime() + 2 * DAY_MS)
    const left = [...this.#savedKeys].filter((key) => this.#rows.load(key) !== undefined)
    this.#world.check(left.length === 0, 'no row remains after everything has expired', `${left.length} rows remain`)
  }

  /** The wall time without the skew of any node, counted from the start of the run. */
  #now(): number {
    return this.#net.now() + this.#skippedMs
  }
}

/** Returns a view of a node whose wall clock is ahead. */
function withSkew(node: ShoalNode, skewMs: number): ShoalNode {
  const clock = { ...node.clock, wallTime: () => node.clock.wallTime() + skewMs }
  return new Proxy(node, {
    get(target, name) {
      const value = name === 'clock' ? clock : Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}
