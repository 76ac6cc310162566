/** Lets the loads of one turn of the event loop share a few queries. No load waits for a timer or for another query. */
import { inIsolatedContext } from '../../base/async-context.js'
import { systemClock } from '../../base/clock.js'
import type { KeyedRow } from './store.js'

/** A connection reads the rows of a group one after another, so a larger group would slow down a cold database. */
const GROUP_SIZE_MAX = 8
/** A group that fails later than this has waited for the database, and single loads would only wait again. */
const FALLBACK_MS_MAX = 1_000

/** Stands for the row of a key that needs a query of its own. */
export const LOAD_ALONE: unique symbol = Symbol('load alone')

type Load = (key: string) => Promise<KeyedRow | undefined>
type LoadGroup = (keys: readonly string[]) => Promise<readonly (KeyedRow | undefined | typeof LOAD_ALONE)[]>

interface WaitingLoad {
  readonly key: string
  readonly resolve: (row: ReturnType<Load> | KeyedRow | undefined) => void
  readonly reject: (error: unknown) => void
}

/** `loadGroup` returns the rows in the order of its keys. */
export function groupLoads(loadOne: Load, loadGroup: LoadGroup): Load {
  const waiting: WaitingLoad[] = []

  async function send(group: readonly WaitingLoad[]): Promise<void> {
    const startedAt = systemClock.monotonicMs()
    try {
      const rows = group.length === 1 ? ([LOAD_ALONE] as const) : await loadGroup(group.map(({ key }) => key))
      for (const [index, { key, resolve }] of group.entries()) {
        const row = rows[index]
        resolve(row === LOAD_ALONE ? loadOne(key) : row)
      }
    } catch (error) {
      const hasWaited = systemClock.monotonicMs() - startedAt > FALLBACK_MS_MAX
      // One key can fail the query, such as a key that is not a UUID, and it must not fail the other keys.
      for (const { key, resolve, reject } of group) {
        if (hasWaited) reject(error)
        else resolve(loadOne(key))
      }
    }
  }

  function flush(): void {
    while (waiting.length > 0) void inIsolatedContext(() => send(waiting.splice(0, GROUP_SIZE_MAX)))
  }

  return (key) =>
    new Promise((resolve, reject) => {
      if (waiting.push({ key, resolve, reject }) === 1) systemClock.setImmediate(flush)
    })
}
