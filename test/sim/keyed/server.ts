/** The keyed state of one server. It records its reads, updates, deletions and alarms for the checkers. */
import type { Contract, ShoalNode } from '../../../src/index.ts'
import type { AlarmContext } from '../../../src/keyed/alarms/alarms.ts'
import { type KeyedStoreState, keyedState, withAlarms } from '../../../src/keyed/index.ts'
import type { Limits } from '../../../src/keyed/options.ts'
import type { Database } from './database.ts'
import { ALARM_NAMES, type AlarmName, type Answer, failureOf, type Operation, type State } from './history.ts'
import { type Document, documentOf, listOf, type Shape, shapeOf } from './shapes.ts'
import type { World } from './world.ts'

/** `reject` and `keep` append only to a state of even length. Otherwise they throw, or return their argument. */
export type Action =
  | 'append'
  | 'reject'
  | 'keep'
  | 'append forbidden'
  | 'set alarm'
  | 'set alarm soon'
  | 'edit page'
  | 'delete'
  | 'delete if even'
  | 'get'
  | 'get current'

/** Alarms with this delay become due only when the scenario skips time. */
export const LONG_DELAY_MS = 3_600_000

interface ServerParts {
  readonly world: World
  readonly database: Database
  readonly node: ShoalNode
  readonly contract: Contract
  readonly limits: Partial<Limits>
  readonly shape: Shape
  readonly crash: () => void
}

class Rejection extends Error {
  readonly state: State

  constructor(state: State) {
    super('the length of the list is odd')
    this.state = state
  }
}

export class Server {
  readonly #parts: ServerParts
  readonly #lists: KeyedStoreState<Document>
  #hasCrashed = false

  constructor(parts: ServerParts) {
    this.#parts = parts
    const { world, database, node, contract, limits, shape } = parts
    if (!world.hasFullStore) {
      const { load, save } = database.store(node, 0)
      this.#lists = keyedState<Document>(node, contract, { ...limits, store: { load, save } })
      return
    }
    const migrate = (old: Document): Document => documentOf(this.#read(old, 0), 1)
    this.#lists = keyedState<Document>(node, contract, {
      ...limits,
      store: database.store(node, shape),
      migrations: shape === 0 ? [] : [migrate],
      alarms: {
        close: (...args) => this.#handleAlarm('close', ...args),
        mail: (...args) => this.#handleAlarm('mail', ...args),
        index: (...args) => this.#index(...args),
      },
      alarmConcurrency: world.pick([1, 10]),
    })
    node.on('fault', (fault) => {
      if ('reason' in fault && fault.reason === 'newer-shape') world.counters.add('newer shape refused')
      if (world.crashingKey !== undefined && String(fault.cause).includes(world.crashingKey))
        world.counters.add('crashing alarm reported')
    })
  }

  /** `call` is the caller's record of the same request. */
  run(key: string, action: Action, call: Operation): Promise<Answer> {
    const { world, node } = this.#parts
    const fields = { name: `handler on ${node.name} of ${call.name}`, key, maxAge: call.maxAge }
    if (action === 'get' || action === 'get current')
      return this.#record('get', world.begin(fields), this.#get(key, action))
    if (action === 'delete' || action === 'delete if even')
      return this.#record(action, world.begin({ ...fields, effect: 'delete' }), this.#delete(key, action))
    const id = world.nextUpdateId()
    call.updates.push(id)
    const operation = world.begin({ ...fields, effect: 'append', updates: [id] })
    return this.#record('update', operation, this.#update(key, action, id))
  }

  async *watch(key: string): AsyncGenerator<State> {
    for await (const document of this.#lists.watch(key)) yield this.#read(document)
  }

  async #get(key: string, action: Action): Promise<Answer> {
    const document = await this.#lists.get(key, action === 'get current' ? { maxAge: 0 } : undefined)
    if (action === 'get current') this.#parts.world.counters.add('read with maxAge 0')
    return { type: 'read', state: this.#read(document) }
  }

  async #update(key: string, action: Action, id: number): Promise<Answer> {
    const { world, database, node } = this.#parts
    if (action === 'append forbidden') database.forbidden.add(id)
    if (action === 'set alarm' || action === 'set alarm soon') {
      const delayMs = world.pick([0, 0, 300, 1_500, ...(action === 'set alarm' ? [5_000, LONG_DELAY_MS] : [])])
      const time = delayMs === 0 ? 0 : node.clock.wallTime() + delayMs
      world.history.alarmChanges.set(id, { name: world.pick(ALARM_NAMES), time })
    }
    try {
      const document = await this.#lists.update(key, (before) => {
        const list = this.#read(before)
        const isOdd = before !== undefined && list.length % 2 === 1
        if (isOdd && action === 'reject') throw new Rejection(list)
        if (action === 'edit page') return this.#edit(before, id)
        return isOdd && action === 'keep' ? before : this.#append(before, id)
      })
      if (database.hasFailedToSave(id)) world.counters.add('saved after a failed save')
      const state = this.#read(document)
      return { type: action === 'keep' && !state.includes(id) ? 'unchanged' : 'updated', state }
    } catch (error) {
      if (error instanceof Rejection) return { type: 'rejected', state: error.state }
      throw error
    }
  }

  async #delete(key: string, action: Action): Promise<Answer> {
    let state: State = []
    const isEven = (document: Document): boolean => {
      state = this.#read(document)
      return state.length % 2 === 0
    }
    if (await this.#lists.delete(key, action === 'delete' ? undefined : isEven)) return { type: 'deleted', state }
    // The condition is not called for a missing key, so its latest call may belong to an earlier attempt.
    return state.length % 2 === 1 ? { type: 'kept or missing', state } : { type: 'unchanged', state: [] }
  }

  async #handleAlarm(name: AlarmName, key: string, due: Document, context: AlarmContext<Document>): Promise<void> {
    const { world, database, node } = this.#parts
    const { history, counters } = world
    const call = { key, name, wallTime: node.clock.wallTime(), state: this.#read(due) }
    const isRepeat = history.alarmCalls.some((each) => each.name === name && each.state.at(-1) === call.state.at(-1))
    history.alarmCalls.push(call)
    counters.add(isRepeat ? 'alarm called again' : 'alarm called')
    const fields = { name: `alarm '${name}' on ${node.name}`, key }
    // The start of the load is unknown, so this record shows only that the state was saved before the call.
    world.end(world.begin({ ...fields, startedAt: 0 }), { type: 'read', state: call.state })
    const couldRecord = database.canRecordAttempts(node)
    const isAlive = await node.clock.sleep(world.pick([0, 50, 500]))
    if (isAlive && key === world.crashingKey) return this.#crash(couldRecord)
    if (this.#hasCrashed) counters.add('healthy alarm died in a crash')
    if (isAlive && history.repairs.some((repair) => repair.key === key)) counters.add('alarm ran after its repair')
    if (!isRepeat && world.chance(0.15)) {
      counters.add('alarm handler threw')
      throw new Error('the effect of the alarm failed')
    }
    const id = world.nextUpdateId()
    history.alarmChanges.set(id, { name, time: undefined })
    const remove = async (): Promise<Answer> => {
      const after = await context.update((before) => (context.isDue(before) ? this.#append(before, id) : before))
      if (after === undefined) counters.add('key deleted during its alarm')
      const state = this.#read(after)
      return { type: state.includes(id) ? 'updated' : 'unchanged', state }
    }
    await this.#record('alarm', world.begin({ ...fields, effect: 'append', updates: [id] }), remove())
  }

  #edit(before: Document | undefined, id: number): Document {
    const index = id % 4 === 0 ? this.#parts.node.clock.wallTime() + 300 : 0
    return withAlarms<Document>({ ...before, ...this.#append(before, id) }, { index })
  }

  /** Removes its alarm without any condition, so only shoal can keep the alarm of an edit that it has not seen. */
  async #index(key: string, page: Document, { update }: AlarmContext<Document>): Promise<void> {
    const { world, node } = this.#parts
    const { history, counters } = world
    const state = this.#read(page)
    if (!(await node.clock.sleep(world.pick([0, 50, 500])))) return
    history.indexings.push({ key, state, saveCount: history.saves.length })
    const after = await update((current) => withAlarms(current, { index: undefined }))
    if (this.#read(after).length === state.length) return
    counters.add('alarm set again during its handler')
    if (world.runsTwoMinors) counters.add('alarm set again while two minor versions run')
  }

  /** Never settles, because a process that has died does not return from its handler. */
  #crash(couldRecord: boolean): Promise<never> {
    const { world, node, crash } = this.#parts
    world.history.crashes.push({ node: node.name, couldRecord })
    world.counters.add(couldRecord ? 'alarm crashed its node' : 'alarm crashed a node that could not record')
    world.log?.(`CRASH: an alarm ends ${node.name}`)
    this.#hasCrashed = true
    crash()
    return new Promise(() => {})
  }

  #append(before: Document | undefined, id: number): Document {
    const { world, shape } = this.#parts
    const next = documentOf([...this.#read(before), id], shape)
    const alarm = world.history.alarmChanges.get(id)
    return alarm === undefined ? next : withAlarms<Document>({ ...before, ...next }, { [alarm.name]: alarm.time })
  }

  #read(document: Document | undefined, expected: Shape = this.#parts.shape): State {
    const { world, node } = this.#parts
    if (document !== undefined) world.history.shapeReads.push({ node: node.name, expected, found: shapeOf(document) })
    return listOf(document)
  }

  async #record(kind: string, operation: Operation, result: Promise<Answer>): Promise<Answer> {
    const { world } = this.#parts
    const answer = world.end(operation, await result.catch(failureOf))
    world.counters.add(`${kind}: ${answer.type === 'failed' ? answer.code : answer.type}`)
    return result
  }
}
