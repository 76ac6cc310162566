/** A simulated database with an atomic compare-and-set. A query that was sent goes on even if its node is killed. */
import type { ShoalNode } from '../../../src/index.ts'
import { type KeyedRow, type KeyedStore, memoryStore, type SavedRow } from '../../../src/keyed/index.ts'
import type { AttemptRecord, AttemptStore } from '../../../src/keyed/stores/store.ts'
import type { DatabaseFault } from './counters.ts'
import type { State } from './history.ts'
import { listOf, type Shape } from './shapes.ts'
import type { World } from './world.ts'

interface Outage {
  readonly fault: DatabaseFault
  readonly until: number
  /** The fraction of the queries that are affected. */
  readonly share: number
  /** Limits the outage to one row. */
  readonly key: string | undefined
}

interface Write {
  readonly key: string
  readonly next: SavedRow
  readonly previous: KeyedRow | undefined
  readonly releaseShape: Shape
  /** The wall time at which the node sent the save. */
  readonly sentAt: number
}

/** After a query of attempt records has failed or has taken `slowMs`, a node may record nothing for `pauseMs`. */
const ATTEMPT_QUERY = { slowMs: 1_000, pauseMs: 60_000 } as const
/** A purge waits for up to this long before it runs, so that it races with the calls that begin meanwhile. */
export const PURGE_MS_MAX = 400

export class Database {
  /** A save fails if its state contains one of these updates, as if it violated a constraint. */
  readonly forbidden: Set<number> = new Set()
  readonly #world: World
  readonly #latencyMs: number
  /** This store answers synchronously. */
  readonly #rows = memoryStore({ trackAttempts: true }) as Required<KeyedStore> & AttemptStore
  /** The wall time at which the last save of each row was sent. */
  readonly #savedAt = new Map<string, number>()
  /** The keys whose rows a purge has removed, and which have not been created again. */
  readonly #purgedKeys = new Set<string>()
  readonly #attemptPauseEnds = new Map<ShoalNode, number>()
  #onPurge: (() => void) | undefined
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
    return listIn(this.#rows.load(key) as KeyedRow | undefined)
  }

  hasFailedToSave(id: number): boolean {
    return this.#failed.has(id)
  }

  canRecordAttempts(node: ShoalNode): boolean {
    return this.#world.net.now() > (this.#attemptPauseEnds.get(node) ?? 0)
  }

  /** Resolves when a node has sent its next purge, and before that purge has run. */
  nextPurge(): Promise<void> {
    return new Promise((resolve) => {
      this.#onPurge = resolve
    })
  }

  inject(fault: DatabaseFault, key: string, durationMs: number): void {
    const isLock = fault === 'locked row'
    const share = isLock ? 1 : this.#world.pick([0.1, 0.3, 0.6, 1])
    this.#outages.push({ fault, until: this.#world.net.now() + durationMs, share, key: isLock ? key : undefined })
  }

  store(node: ShoalNode, releaseShape: Shape): KeyedStore {
    // The reply uses the node's clock, so that a frozen node does not receive it.
    const reply = (): Promise<boolean> => node.clock.sleep(this.#oneWayMs())
    const attempts: AttemptStore = {
      recordAttempts: (...args) =>
        this.#watchAttempts(node, this.#query('', () => this.#record(...args)).finally(reply)),
      purgeAttempts: (before) =>
        this.#watchAttempts(node, this.#query('', () => this.#rows.purgeAttempts(before)).finally(reply)),
    }
    return {
      ...(this.#world.tracksAttempts && attempts),
      purge: (now) => this.#query('', () => this.#purge(now)).finally(reply),
      load: (key) => this.#query(key, () => this.#rows.load(key)).finally(reply),
      due: (...args) => this.#query('', () => this.#rows.due(...args)).finally(reply),
      save: (key, next, previous) => {
        const write = { key, next, previous, releaseShape, sentAt: node.clock.wallTime() }
        return this.#whileSaving(this.#query(key, () => this.#save(write)))
          .catch((error: unknown) => {
            for (const id of addedUpdates(next, previous)) this.#failed.add(id)
            throw error
          })
          .finally(reply)
      },
    }
  }

  async #query<Result>(key: string, execute: () => Result | PromiseLike<Result>): Promise<Result> {
    await this.#world.net.sleep(this.#oneWayMs())
    if (this.#meets('database down', key)) throw new Error('the database refused the connection')
    const hangsFirst = this.#world.chance(0.5)
    if (hangsFirst) await this.#waitFor('hung query', key)
    const result = await execute()
    if (!hangsFirst) await this.#waitFor('hung query', key)
    if (this.#meets('lost reply', key)) throw new Error('the connection closed after the query')
    return result
  }

  async #record(...[begun, ended, now]: Parameters<AttemptStore['recordAttempts']>): Promise<readonly AttemptRecord[]> {
    const { counters, log } = this.#world
    const refused = await this.#rows.recordAttempts(begun, ended, now)
    if (begun.length > refused.length) counters.add('attempt recorded')
    if (refused.length > 0) counters.add('attempt refused until its delay ends')
    log?.(`attempts: ${JSON.stringify({ begun, ended, refused })}`)
    return refused
  }

  /** Notes the failed and slow queries of attempt records, after which a node runs its alarms without records. */
  async #watchAttempts<Result>(node: ShoalNode, query: Promise<Result>): Promise<Result> {
    const { net, counters } = this.#world
    const pause = (outcome: string): void => {
      counters.add(`query of attempts ${outcome}`)
      this.#attemptPauseEnds.set(node, net.now() + ATTEMPT_QUERY.pauseMs)
    }
    const sentAt = net.now()
    let isPending = true
    void node.clock.sleep(ATTEMPT_QUERY.slowMs).then((isAlive) => isAlive && isPending && pause('was slow'))
    try {
      return await query
    } catch (error) {
      pause('failed')
      throw error
    } finally {
      isPending = false
      // The pause lasts from the timeout until a minute after the end of the query.
      if (net.now() - sentAt >= ATTEMPT_QUERY.slowMs)
        this.#attemptPauseEnds.set(node, net.now() + ATTEMPT_QUERY.pauseMs)
    }
  }

  async #purge(now: number): Promise<number> {
    const world = this.#world
    this.#onPurge?.()
    await world.net.sleep(world.between(0, PURGE_MS_MAX))
    const before = [...this.#savedAt].map(([key, savedAt]) => ({ key, savedAt, row: this.#rows.load(key) as KeyedRow }))
    const count = this.#rows.purge(now)
    for (const { key, savedAt, row } of before) {
      if (this.#rows.load(key) !== undefined) continue
      this.#savedAt.delete(key)
      this.#purgedKeys.add(key)
      world.history.purgedRows.push({ key, isDeleted: row.json === null, ageMs: now - savedAt })
      world.counters.add('row purged')
      world.log?.(`version ${row.version} of ${key} is purged`)
    }
    return count
  }

  async #save(write: Write): Promise<boolean> {
    const { key, next } = write
    const world = this.#world
    await this.#waitFor('locked row', key)
    if (listIn(next).some((id) => this.forbidden.has(id))) {
      world.counters.add('refused save')
      throw new Error('the row violates a constraint')
    }
    if (!this.#meets('delayed save', key)) return this.#compareAndSet(write)
    // Most delays are short, so that the save races with the reload and the retries that follow its error.
    const delay = world.net.sleep(world.between(0, world.pick([4, 10, 50]) * this.#latencyMs))
    void this.#whileSaving(delay).then(() => {
      if (this.#compareAndSet(write)) world.counters.add('late commit')
    })
    throw new Error('the connection closed during the query')
  }

  #compareAndSet({ key, next, previous, releaseShape, sentAt }: Write): boolean {
    const { net, history, counters, log } = this.#world
    if (!this.#rows.save(key, next, previous)) {
      counters.add('conflict')
      if (previous !== undefined && this.#purgedKeys.has(key)) counters.add('save expected a purged row')
      return false
    }
    this.#savedAt.set(key, sentAt)
    if (this.#purgedKeys.delete(key)) counters.add('purged key created again')
    const state = listIn(next)
    const added = addedUpdates(next, previous)
    if (added.length > 1) counters.add('shared save')
    if (previous?.json && state.length > 0) {
      if (added.length === state.length) counters.add('deleted and created in one save')
      else if (next.shape > previous.shape) counters.add('row migrated')
    }
    history.saves.push({
      key,
      state,
      shape: next.shape,
      alarms: JSON.parse(next.alarms ?? '{}'),
      wallTime: sentAt,
      releaseShape,
    })
    // Before it repeats an alarm whose save has failed, shoal tests the store by saving the same state.
    if (next.json !== null && next.json === previous?.json) counters.add('test write')
    else if (history.pageKeys.has(key) && state.join() === listIn(previous).join())
      counters.add('save of only an alarm')
    else history.commits.push({ key, at: net.now(), state })
    log?.(`version ${next.version} of ${key} has shape ${next.shape} and length ${state.length}, and adds [${added}]`)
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

function listIn(row: KeyedRow | undefined): State {
  return row?.json ? listOf(JSON.parse(row.json)) : []
}

function addedUpdates(next: KeyedRow, previous: KeyedRow | undefined): State {
  const earlier = new Set(listIn(previous))
  return listIn(next).filter((id) => !earlier.has(id))
}
