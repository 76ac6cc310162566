/** The rows of the options `load` and `save`, which exchange state as objects, and know neither alarms nor deletion. */
import { invalidInput, tryOrUndefined } from '../../base/errors.js'
import { describe } from '../../base/names.js'
import type { KeyedLoadSaveOptions, Stored } from '../options.js'
import { frozenCopy } from '../plain-data.js'
import type { Queries } from '../queries.js'
import type { Rows } from './rows.js'

export function loadSaveRows<State, Key extends string | number>(
  options: KeyedLoadSaveOptions<State, Key>,
  queries: Queries,
): Rows<State, Key> {
  return {
    uniqueVersionMs: Number.POSITIVE_INFINITY,
    accept(result, before) {
      if (isSpreadJson(result, before))
        throw invalidInput('load returned the state as JSON text; parse it in load, or do not stringify it in save')
      return frozenCopy(result)
    },
    async load(key) {
      const row = await queries.load(() => options.load(key))
      return row === undefined || row === null ? undefined : frozenRow(row)
    },
    save: (key, next, previous) =>
      queries.save(next, () => options.save(key, next as Stored<State>, previous as Stored<State> | undefined)),
  }
}

function frozenRow<State>(row: Stored<State>): Stored<State> {
  const { state, version } = row
  if (state === undefined)
    throw invalidInput(
      `load returned ${describe(row)} without 'state'; return one row as { state, version }, or undefined`,
    )
  if (!Number.isSafeInteger(version)) {
    const isConvertible = typeof version === 'string' || typeof version === 'bigint'
    const remedy = isConvertible ? 'convert it with Number(row.version)' : 'return the version that save has stored'
    throw invalidInput(
      `load must return a version that is an integer of type number, got ${describe(version)}; ${remedy}`,
    )
  }
  return Object.freeze({ state: frozenCopy(state), version })
}

/** Whether a change has split unparsed JSON into its characters, as `{ ...text }` and `[...text, item]` do. */
function isSpreadJson(result: unknown, before: unknown): boolean {
  if (typeof before !== 'string' || typeof result !== 'object' || result === null) return false
  const characters = Object.values(result).filter((value) => typeof value === 'string' && /^.$/su.test(value))
  if (!characters.join('').includes(before)) return false
  const parsed: unknown = tryOrUndefined(() => JSON.parse(before))
  return typeof parsed === 'object' && parsed !== null
}
