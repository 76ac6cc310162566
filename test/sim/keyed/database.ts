/** A simulated database with an atomic compare-and-set. A query that was sent goes on even if its node is killed. */
import type { ShoalNode } from '../../../src/index.js'
import type { KeyedStateOptions, Stored } from '../../../src/keyed/index.js'
import type { DatabaseFault } from './counters.js'
import type { State } from './history.js'
import type { World } from './world.js'

interface Outage {
  readonly fault: DatabaseFault
  readonly until: number
  /** The fraction of the queries that are affected. */
  readonly share: number
  /** Limits the outage to one row. */
  readonly key: string | undefined
}

export class Database {
  /** A save fails if its state contains one of these updates, as if it violated a constraint. */
  readonly forbidden: Set<number> = new Set()
  readonly #world: World
  readonly #latencyMs: number
  readonly #rows = new Map<string, Stored<State>>()
  readonly #outages: Outage[] = []
  /** The updates that have been part of a save that threw. */
  readonly #failed = new Set<number>()
  #pendingSaves = 0

  constructor(world: World) {
    this.#world = world
    this.#latencyMs = world.pick([2, 10, 30])
  }

  /** Whether a save can still commit. */
  get isSaving(): boolean {
    return this.#pendingSaves > 0
  }

  stateOf(key: string): State {
    return this.#rows.get(key)?.state ?? []
  }

  hasFailedToSave(id: number): boolean {
    return this.#failed.has(id)
  }

  inject(fault: DatabaseFault, key: string, durationMs: number): void {
    const isLock = fault === 'locked row'
    const share = isLock ? 1 : this.#world.pick([0.1, 0.3, 0.6, 1])
    this.#outages.push({ fault, until: this.#world.net.now() + durationMs, share, key: isLock ? key : undefined })
  }

  connect(node: ShoalNode): Pick<KeyedStateOptions<State>, 'load' | 'save'> {
    // The reply uses the node's clock, so that a frozen node does not receive it.
    const reply = (): Promise<boolean> => node.clock.sleep(this.#oneWayMs())
    return {
      load: (key) => this.#query(key, () => this.#load(key)).finally(reply),
      save: (key, next, previous) =>
        this.#whileSaving(this.#query(key, () => this.#save(key, next, previous)))
          .catch((error: unknown) => {
            for (const id of next.state.slice(previous?.state.length)) this.#failed.add(id)
            throw error
          })
          .finally(reply),
    }
  }

  async #query<Result>(key: string, execute: () => Result | Promise<Result>): Promise<Result> {
    await this.#world.net.sleep(this.#oneWayMs())
    if (this.#meets('database down', key)) throw new Error('the database refused the connection')
    const hangsFirst = this.#world.chance(0.5)
    if (hangsFirst) await this.#waitFor('hung query', key)
    const result = await execute()
    if (!hangsFirst) await this.#waitFor('hung query', key)
    if (this.#meets('lost reply', key)) throw new Error('the connection closed after the query')
    return result
  }

  #load(key: string): Stored<State> | undefined {
    const row = this.#rows.get(key)
    return row && { state: [...row.state], version: row.version }
  }

  async #save(key: string, next: Stored<State>, previous: Stored<State> | undefined): Promise<boolean> {
    const world = this.#world
    await this.#waitFor('locked row', key)
    if (next.state.some((id) => this.forbidden.has(id))) {
      world.counters.add('refused save')
      throw new Error('the row violates a constraint')
    }
    if (!this.#meets('delayed save', key)) return this.#compareAndSet(key, next, previous)
    // Most delays are short, so that the save races with the reload and the retries that follow its error.
    const delay = world.net.sleep(world.between(0, world.pick([4, 10, 50]) * this.#latencyMs))
    void this.#whileSaving(delay).then(() => {
      if (this.#compareAndSet(key, next, previous)) world.counters.add('late commit')
    })
    throw new Error('the connection closed during the query')
  }

  #compareAndSet(key: string, next: Stored<State>, previous: Stored<State> | undefined): boolean {
    const { net, history, counters, log } = this.#world
    if (this.#rows.get(key)?.version !== previous?.version) {
      counters.add('conflict')
      return false
    }
    const added = next.state.slice(previous?.state.length)
    if (added.length > 1) counters.add('shared save')
    const state = [...next.state]
    this.#rows.set(key, { state, version: next.version })
    history.commits.push({ key, at: net.now(), state })
    log?.(`version ${next.version} of ${key} adds the updates ${added.join(', ')}`)
    return true
  }

  #whileSaving<Result>(work: Promise<Result>): Promise<Result> {
    this.#pendingSaves++
    return work.finally(() => this.#pendingSaves--)
  }

  /** Returns the outage of this kind that affects a query now, if there is one. */
  #meets(fault: DatabaseFault, key: string): Outage | undefined {
    const world = this.#world
    const outage = this.#outages.find(
      (each) => each.fault === fault && each.until > world.net.now() && (each.key ?? key) === key,
    )
    if (outage === undefined || !world.chance(outage.share)) return undefined
    world.counters.add(fault)
    return outage
  }

  /** The queries that have waited for the end of an outage continue in random order. */
  async #waitFor(fault: DatabaseFault, key: string): Promise<void> {
    const { net } = this.#world
    const outage = this.#meets(fault, key)
    if (outage !== undefined) await net.sleep(outage.until - net.now() + this.#oneWayMs())
  }

  #oneWayMs(): number {
    return this.#latencyMs * this.#world.between(0.2, 1.8)
  }
}
