/** Finds the symbol keys whose loss would change the meaning of a value. */
import { isMap, isSet } from 'node:util/types'

export const SYMBOL_REFUSAL: string =
  'has a symbol key, which cannot be sent: use string keys, and build a filter where it is used'

/** The operators of Sequelize, which are symbols with these descriptions. */
const OPERATOR =
  /^(eq|ne|[gl]te?|and|or|not|is|isNot|any|all|anyKeyExists|allKeysExist|values|col|match|overlap|contains|contained|adjacent|(strict|noExtend)(Left|Right)|(not)?(in|i?like|i?regexp|between|startsWith|endsWith|substring))$/i

/**
 * A filter that lost an operator would match more rows. Other symbol keys are dropped, because libraries attach their
 * metadata to ordinary data in this way. An object with nothing but private symbols has no such data.
 */
export function hasSymbolData(object: object): boolean {
  const symbols = Object.getOwnPropertySymbols(object)
  if (symbols.length === 0) return false
  return symbols.some(
    (key) =>
      Object.prototype.propertyIsEnumerable.call(object, key) &&
      (Symbol.keyFor(key) === undefined ? Object.keys(object).length === 0 : OPERATOR.test(key.description ?? '')),
  )
}

/** Searches a whole value. An object with `toJSON` is skipped, because a row of Sequelize keeps the filter of its query. */
export function containsSymbolData(root: unknown): boolean {
  const found = new Set<object>()
  const add = (value: unknown): void => {
    if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !('toJSON' in value))
      found.add(value)
  }
  add(root)
  for (const value of found) {
    if (Array.isArray(value) || isMap(value) || isSet(value)) for (const item of value.values()) add(item)
    else if (hasSymbolData(value)) return true
    else for (const item of Object.values(value)) add(item)
  }
  return false
}
