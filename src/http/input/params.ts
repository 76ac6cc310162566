/**
 * Parses the name and value pairs of a query string or a form into a tree, following the bracket notation of `qs`.
 *
 * The gateway must read a query exactly or refuse it, and `qs.parse` (version 6.17) has no options for that:
 * - It silently drops the key `__proto__`, and any text between or after brackets, as in `a[b]x=1`.
 * - It closes the gaps between indexes, or leaves them as holes, and never reports them.
 * - It does not know the schema. It cannot tell a record with the key `0` from a list, or a field named `page[size]`
 *   from an object. Its option `comma` splits either all values or none.
 *
 * Checking its input for these cases would need the same tokenizer that builds the tree here.
 */

import { badRequest } from '../responses/problem.ts'
import { PATH, Param, type ParamValue, quote, type Source } from './param-tree.ts'

/** The value is `undefined` for a name without `=`. */
export type Pair = readonly [name: string, value: ParamValue | undefined]

/** The fields of a submitted form, in the order in which they were sent. */
export class Form {
  readonly pairs: Iterable<Pair>

  constructor(pairs: Iterable<Pair>) {
    this.pairs = pairs
  }
}

const DEPTH_MAX = 64
/** Bounds the size of the tree, because each field of a form can add a key at every level. No URL has this many keys. */
const KEYS_MAX = 10_000

/** Splits a query string or a URL-encoded form. Unlike `URLSearchParams`, it rejects invalid UTF-8. */
export function pairsOf(encoded: string): [name: string, value: string | undefined][] {
  const pairs = encoded.replaceAll('+', ' ').split('&')
  return pairs
    .filter((pair) => pair !== '')
    .map((pair) => {
      const at = pair.indexOf('=')
      return at === -1 ? [decode(pair), undefined] : [decode(pair.slice(0, at)), decode(pair.slice(at + 1))]
    })
}

export function pathParamOf(name: string, segment: string): Param {
  const param = new Param(name, PATH)
  param.values.push(decode(segment))
  if (segment.includes(',')) param.parts = segment.split(',').map(decode)
  return param
}

/** Returns the root of the tree. `literalNames` are the input's fields whose own names contain a bracket, longest first. */
export function paramsOf(pairs: Iterable<Pair>, source: Source, literalNames: readonly string[]): Param {
  const root = new Param('', source)
  for (const [name, value] of pairs) {
    const literal = literalNames.find((one) => name === one || name.startsWith(`${one}[`))
    const at = literal?.length ?? name.indexOf('[')
    const keys = at > 0 ? tryKeysOf(name, at, source) : undefined
    const isList = keys?.at(-1) === ''
    // A name that is not in bracket notation is an ordinary name. The converter refuses it if it is meant for a field.
    add(root, keys === undefined ? [name] : [name.slice(0, at), ...(isList ? keys.slice(0, -1) : keys)], value, isList)
  }
  return root
}

/**
 * Returns the keys in the brackets from `start` on. A key may itself contain balanced brackets. Only the last key may be
 * empty, because `a[][b]=1&a[][c]=2` does not say where one item ends and the next begins.
 */
function tryKeysOf(name: string, start: number, source: Source): string[] | undefined {
  const keys: string[] = []
  let open = start
  for (let at = start, depth = 0; at < name.length; at++) {
    if (depth === 0 && (name[at] !== '[' || keys.at(-1) === '')) return undefined
    if (name[at] === '[') depth++
    if (name[at] !== ']' || --depth > 0) continue
    if (keys.push(name.slice(open + 1, at)) >= DEPTH_MAX)
      throw badRequest(`the ${source.noun} ${quote(name)} is nested deeper than ${DEPTH_MAX} levels`)
    open = at + 1
  }
  return open === name.length ? keys : undefined
}

function add(root: Param, keys: readonly string[], value: Pair[1], isList: boolean): void {
  root.totals.keys += keys.length
  if (root.totals.keys > KEYS_MAX) throw badRequest(`the field names must not have more than ${KEYS_MAX} keys in total`)
  let param = root
  for (const [at, key] of keys.entries()) {
    if (key === '__proto__' || (key === 'prototype' && keys[at - 1] === 'constructor'))
      throw badRequest('the input must not have the keys __proto__ or constructor.prototype')
    if (param.values.length > 0 || param.isList) throw mixedUse(param)
    param.members ??= new Map()
    if (!param.members.has(key))
      param.members.set(key, new Param(param.name === '' ? key : `${param.name}[${key}]`, root.source, root.totals))
    param = param.members.get(key) as Param
  }
  if (param.members !== undefined) throw mixedUse(param)
  param.isList ||= isList
  if (typeof value === 'string') root.totals.commas += countCommas(value)
  // `a[]` without `=` is the empty list, as `qs` writes it with the option `allowEmptyArrays`.
  if (value !== undefined || !isList) param.values.push(value ?? '')
}

function countCommas(text: string): number {
  let count = 0
  for (let at = text.indexOf(','); at !== -1; at = text.indexOf(',', at + 1)) count++
  return count
}

function mixedUse(param: Param): Error {
  return badRequest(`${param.label()} is given both as a value and with keys or indexes; use only one of the two`)
}

function decode(text: string): string {
  try {
    return text.includes('%') ? decodeURIComponent(text) : text
  } catch {
    throw badRequest(`${quote(text)} contains a percent-encoded sequence that is not valid UTF-8`)
  }
}
