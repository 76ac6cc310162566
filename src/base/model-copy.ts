/**
 * Stands in for a model with `toJSON` while a schema runs. The schema reads and converts the fields of the model, but
 * `toJSON` decides which of them are sent, and may mask them.
 */
import { isDate } from 'node:util/types'
import { tryOrUndefined } from './errors.js'
import { isSameValue } from './plain-value.js'
import { dataOf } from './to-json.js'

type Fields = Readonly<Record<string, unknown>>

/** `fields` are the listed fields of the model, and `sent` is the listed part of what its `toJSON` has returned. */
export function modelCopyOf(model: object, fields: Fields, sent: unknown): object {
  // arktype converts the fields in a copy that keeps the prototype, so `this` has the schema's output.
  function toJSON(this: Fields): unknown {
    const changes = Object.entries(this).filter(([name, value]) => !isSameValue(value, fields[name]))
    if (changes.length === 0 || !isPlain(sent)) return sent
    const [before, after] = [jsonWith(model, []), jsonWith(model, changes)]
    // `toJSON` may mask a converted field, or derive another field from it.
    const derived = Object.entries(after).filter(
      ([name, value]) => Object.hasOwn(sent, name) && typeof value !== 'object' && !Object.is(value, before[name]),
    )
    return { ...Object(withChanges(sent, fields, { ...this })), ...Object.fromEntries(derived) }
  }
  return Object.setPrototypeOf({ ...fields }, { toJSON })
}

/** What `toJSON` returns for a model with other values. That is unknown if the model has private fields. */
function jsonWith(model: object, changes: readonly [string, unknown][]): Fields {
  const changed = Object.getOwnPropertyDescriptors(Object.fromEntries(changes))
  const copy = Object.create(Object.getPrototypeOf(model), { ...Object.getOwnPropertyDescriptors(model), ...changed })
  return Object(tryOrUndefined(() => dataOf(copy)))
}

/** Applies what a schema has changed between `input` and `output` to the parts that `toJSON` has passed on as they were. */
function withChanges(json: unknown, input: unknown, output: unknown): unknown {
  const [sent, before, after] = [dataOf(json), dataOf(input), dataOf(output)]
  if (isSameValue(before, after)) return json
  if (isSameValue(sent, before) || (isDate(before) && sent === before.toJSON())) return output
  if (Array.isArray(sent) && Array.isArray(before) && Array.isArray(after) && sent.length === before.length)
    return after.length === sent.length ? sent.map((item, at) => withChanges(item, before[at], after[at])) : output
  if (!isPlain(sent) || !isPlain(before) || !isPlain(after)) return json
  const added = Object.entries(after).filter(([name]) => before[name] === undefined && sent[name] === undefined)
  const kept = Object.keys(sent)
    .filter((name) => Object.hasOwn(after, name) || !Object.hasOwn(before, name))
    .map((name) => [name, withChanges(sent[name], before[name], after[name])])
  return Object.fromEntries([...kept, ...added])
}

function isPlain(value: unknown): value is Fields {
  return Object.prototype.toString.call(value) === '[object Object]'
}
