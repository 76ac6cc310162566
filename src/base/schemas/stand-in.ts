/** An object that a schema reads in place of a model, so that a pipe which spreads it sees only the listed fields. */

import { isLeaf } from '../value-kinds.ts'

/**
 * Makes `fields` serialize as `sent`, which comes from the model's `toJSON`. That method never sees a change of the
 * stand-in, such as a mask, so a changed stand-in refuses to be sent.
 */
export function standInOf(fields: object, sent: unknown): object {
  const before = contentsOf(fields)
  return Object.setPrototypeOf(fields, {
    toJSON(): unknown {
      const after = contentsOf(this)
      if (after.length === before.length && after.every((part, at) => Object.is(part, before[at]))) return sent
      throw new TypeError(
        "the output schema has changed a model in place, and the model's toJSON would undo that change; " +
          "return a new object from the pipe, or describe its result, as in .pipe(fn).to({ id: 'number' })",
      )
    },
  })
}

/** Lists the names and the values inside `value`, at every depth. */
function contentsOf(value: unknown, contents: unknown[] = [], seen: Set<object> = new Set()): unknown[] {
  if (typeof value !== 'object' || value === null || isLeaf(value)) contents.push(value)
  else if (!seen.has(value)) {
    seen.add(value)
    for (const [name, field] of Object.entries(value)) {
      contents.push(name)
      contentsOf(field, contents, seen)
    }
  }
  return contents
}
