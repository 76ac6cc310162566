/** Keeps the timestamped events that a child process reports, and lets a scenario wait for one of them. */
import { machineMs } from './clock.ts'

export class EventLog<Event extends { readonly at: number }> {
  readonly events: Event[] = []
  readonly #waiters = new Set<() => void>()

  add(events: readonly Event[]): void {
    this.events.push(...events)
    for (const check of [...this.#waiters]) check()
  }

  /** Resolves with the time of the first matching event, or with `undefined` if there is none by `deadlineAt`. */
  timeOf(matches: (event: Event) => boolean, deadlineAt: number): Promise<number | undefined> {
    return new Promise((resolve) => {
      const finish = (at: number | undefined): void => {
        clearTimeout(timer)
        this.#waiters.delete(check)
        resolve(at)
      }
      const check = (): void => {
        const event = this.events.find(matches)
        if (event !== undefined) finish(event.at)
      }
      const timer = setTimeout(() => finish(undefined), Math.max(0, deadlineAt - machineMs()))
      this.#waiters.add(check)
      check()
    })
  }
}
