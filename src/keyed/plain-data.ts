/** Makes state immutable, so that all readers can share it, and a rejected change leaves no trace in it. */
import { invalidInput } from '../base/errors.js'

/** `Object.isFrozen` cannot replace this set, because it says nothing about the children of an object. */
const deeplyFrozen = new WeakSet<object>()

/**
 * Returns a deeply frozen copy, which shares the parts that an earlier call has returned. The argument stays mutable,
 * because it can belong to a local caller. Throws INVALID_ARGUMENT for anything but plain data.
 */
export function frozenCopy<State>(state: State): State {
  const ancestors: object[] = []
  const path: (string | number)[] = []
  const refusal = (problem: string): Error => invalidInput(`state must be plain data, but ${path.join('.')} ${problem}`)

  function copy(value: unknown, name: string | number): unknown {
    if (isFrozenData(value)) return value
    path.push(name)
    if (typeof value === 'number') throw refusal(`is ${value}, which JSON stores as null; use a finite number`)
    if (typeof value !== 'object' || value === null) throw refusal(`is a ${typeof value}; remove it`)
    if (ancestors.includes(value)) throw refusal('is a circular reference; store an ID instead')
    ancestors.push(value)
    const result = Object.freeze(copyChildren(value))
    deeplyFrozen.add(result)
    ancestors.pop()
    path.pop()
    return result
  }

  function copyChildren(value: object): object {
    if (Array.isArray(value)) return [...value].map(copy)
    // This test also accepts the plain objects of another realm, as under Jest.
    const prototype = Object.getPrototypeOf(value)
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null) {
      const remedy = 'convert it to a plain object, an array, a string or a number'
      throw refusal(`is an instance of ${prototype.constructor?.name}; ${remedy}`)
    }
    const fields: Record<string, unknown> = { ...value }
    for (const name of Object.keys(fields)) fields[name] = copy(fields[name], name)
    return fields
  }

  return copy(state, 'state') as State
}

function isFrozenData(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value === 'object') return value === null || deeplyFrozen.has(value)
  return typeof value !== 'function' && typeof value !== 'symbol'
}
