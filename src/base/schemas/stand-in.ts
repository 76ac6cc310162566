/** An object that a schema reads in place of a model, so that a pipe which spreads it sees only the listed fields. */

import { isDeepStrictEqual } from 'node:util'
import { isLeaf } from '../value-kinds.ts'

/**
 * Makes `fields` serialize as `sent`, which comes from the model's `toJSON`. That method never sees a change of the
 * stand-in, such as a mask, so a changed stand-in refuses to be sent.
 */
export function standInOf(fields: object, sent: unknown): object {
  const before = contentsOf(fields, new Set())
  return Object.setPrototypeOf(fields, {
    toJSON(): unknown {
      if (isDeepStrictEqual(contentsOf(this, new Set()), before)) return sent
      throw new TypeError(
        "the output schema has changed a model in place, and the model's toJSON would undo that change; " +
          "return a new object from the pipe, or describe its result, as in .pipe(fn).to({ id: 'number' })",
      )
    },
  })
}

function contentsOf(value: unknown, seen: Set<object>): unknown {
  if (typeof value !== 'object' || value === null || isLeaf(value)) return value
  if (seen.has(value)) return undefined
  seen.add(value)
  return Object.entries(value).map(([name, field]) => [name, contentsOf(field, seen)])
}
