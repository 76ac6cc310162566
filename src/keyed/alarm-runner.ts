/** Calls the handler of one alarm name with current state, and decides whether the call has succeeded. */
import { RpcError } from '../base/errors.js'
import { callable, checkValue } from '../base/options.js'
import type { NodeClock } from '../index.js'
import { type AlarmContext, type AlarmHandler, isAlarmDue, omitsAlarms } from './alarms.js'
import type { EntryTable } from './entry-table.js'
import type { Outcome, Task } from './lane.js'
import type { Monitor } from './monitor.js'
import { readable } from './rows.js'
import { assertOutsideChange, DELETE, TOUCH } from './update.js'

interface RunnerOptions<State> {
  readonly name: string
  readonly handler: AlarmHandler<State>
  readonly clock: NodeClock
  readonly monitor: Monitor
  readonly table: EntryTable<State, string | number>
}

export class AlarmRunner<State> {
  readonly #options: RunnerOptions<State>

  constructor(options: RunnerOptions<State>) {
    this.#options = options
  }

  /** Never rejects. */
  async attempt(task: Readonly<Task>, signal: AbortSignal): Promise<Outcome> {
    const { name, clock, monitor, table } = this.#options
    const id = `${task.key}\0${name}`
    // The sleep keeps a backlog in a synchronous store from blocking the event loop.
    if (!(await clock.sleep(0)) || !table.isOwner(task.key) || monitor.runningAlarms.has(id)) return 'done'
    monitor.runningAlarms.add(id)
    try {
      if (task.hasFailedSave) await this.#update(task.key, () => TOUCH)
      const state = await table.open(task.key).read(clock.now(), 0)
      return state !== undefined && this.#isDue(state) ? await this.#call(task, state, signal) : 'not-due'
    } catch (error) {
      if (!signal.aborted && !isStoreFailure(error)) this.#report('failed, and will run again', error)
      return 'failed'
    } finally {
      monitor.runningAlarms.delete(id)
    }
  }

  async #call({ key, failures }: Readonly<Task>, state: State, signal: AbortSignal): Promise<Outcome> {
    const { handler, clock, table } = this.#options
    let hasOmittedAlarms = false
    const update: AlarmContext<State>['update'] = (change) => {
      assertOutsideChange()
      checkValue('change', change, callable)
      return this.#update(key, (before) => {
        const result = change(before)
        hasOmittedAlarms = omitsAlarms(result) && this.#isDue(before)
        return result
      })
    }
    await handler(key, state, { update, isDue: this.#isDue, signal })
    const after = await table.open(key).read(clock.now())
    if (!this.#isDue(after)) return 'done'
    if (hasOmittedAlarms) this.#report('stays due, because its update omits $alarms; remove or move it with withAlarms')
    else if (after !== state) return 'again'
    // A single call without progress can be correct, for example if another node has handled the alarm.
    else if (failures > 0) this.#report('stays due; await an update that removes or moves it with withAlarms')
    return 'failed'
  }

  /** Skips a deleted key. `maxQueued` does not apply, because a refusal would repeat an effect that has happened. */
  async #update(key: string, change: (state: State) => State | typeof TOUCH): Promise<State | undefined> {
    return this.#options.table.open(key).update((state) => (state === undefined ? DELETE : change(readable(state))))
  }

  readonly #isDue = (state: State | undefined): boolean =>
    isAlarmDue(state, this.#options.name, this.#options.clock.wallTime())

  #report(what: string, cause?: unknown): void {
    this.#options.monitor.report('alarm-failed', `the alarm '${this.#options.name}' ${what}`, cause)
  }
}

/** A failed query and an unreadable row have faults of their own. */
function isStoreFailure(error: unknown): boolean {
  if (!(error instanceof RpcError) || error.method !== 'keyedState') return false
  return error.code === 'UNAVAILABLE' || error.code === 'CONNECTION_LOST'
}
