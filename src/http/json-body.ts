/** Parses a JSON body, and refuses values that are unsafe for a handler or that parsing would change. */
import { isUtf8, unsupported } from './body-text.js'
import { quote } from './param-tree.js'
import { badRequest, type Problem } from './problem.js'
import { isExactNumber } from './values.js'

const DEPTH_MAX = 64
const UTF8 = new TextDecoder('utf-8', { fatal: true })
/** Escape sequences and quotes, which show where strings are, and numbers with enough digits to be rounded. */
const TOKENS = /\\.|"|-?\d[\d.e+-]{15,}/gi
/** JavaScript and most other languages write a float with an exponent from this magnitude on. */
const EXPONENT_FROM = 1e21

/** JSON is always UTF-8 (RFC 8259, sections 8.1 and 11), so `charset` serves only to explain a failure. */
export function parseJson(bytes: Uint8Array, charset: string | undefined): unknown {
  let text: string
  let value: unknown
  try {
    text = UTF8.decode(bytes)
    value = JSON.parse(text)
  } catch {
    if (isUtf8(charset)) throw badRequest('the body is not valid JSON in UTF-8')
    throw unsupported(
      `the body is not valid JSON in UTF-8; the charset ${quote(`${charset}`)} is not supported for JSON`,
    )
  }
  // `JSON.parse` of Node.js 20 does not show a reviver the source text, and a reviver would slow down every body.
  if (checkValue(value, 0) !== undefined) checkNumberTokens(text)
  return value
}

/** Checks a body that a framework has parsed. Its text is gone, so a large integer may already have been rounded. */
export function checkParsedJson(value: unknown): unknown {
  const large = checkValue(value, 0)
  if (large !== undefined && large < EXPONENT_FROM) throw inexact(`an integer near ${large}`)
  return value
}

/**
 * Refuses a value that is nested deeply enough to overflow a stack, or that could cause prototype pollution in a
 * handler. Returns the smallest magnitude among its numbers beyond the safe integers, if there are any.
 */
function checkValue(value: unknown, depth: number): number | undefined {
  if (typeof value === 'number') {
    if (!Number.isFinite(value)) throw badRequest('the body contains a number that is too large for a 64-bit float')
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? Math.abs(value) : undefined
  }
  if (typeof value !== 'object' || value === null) return undefined
  if (depth >= DEPTH_MAX) throw badRequest(`the input is nested deeper than ${DEPTH_MAX} levels`)
  const inherited: unknown = value.constructor
  if (Object.hasOwn(value, '__proto__') || (typeof inherited === 'object' && inherited && 'prototype' in inherited))
    throw badRequest('the input must not have the keys __proto__ or constructor.prototype')
  let smallest: number | undefined
  for (const inner of Array.isArray(value) ? value : Object.values(value)) {
    const large = checkValue(inner, depth + 1)
    if (large !== undefined) smallest = Math.min(large, smallest ?? large)
  }
  return smallest
}

function checkNumberTokens(json: string): void {
  let isInString = false
  for (const [token] of json.matchAll(TOKENS)) {
    if (token === '"') isInString = !isInString
    else if (!isInString && !isExactNumber(token)) throw inexact(`the integer ${quote(token)}`)
  }
}

function inexact(subject: string): Problem {
  const limit = `JSON numbers are exact only up to ${Number.MAX_SAFE_INTEGER}`
  return badRequest(`the body contains ${subject}, but ${limit}; send it as a string`)
}
