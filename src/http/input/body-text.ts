/** Decodes the text of a form by its declared charset. Invalid bytes are refused, never replaced. */

import { badRequest, Problem } from '../responses/problem.ts'
import { quote } from './param-tree.ts'

const EXACT = { fatal: true, ignoreBOM: true }
const UTF8 = new TextDecoder('utf-8', EXACT)

export function unsupported(detail: string): Problem {
  return new Problem(415, 'UNSUPPORTED_MEDIA_TYPE', { detail })
}

export function isUtf8(charset: string | undefined): boolean {
  return charset === undefined || /^utf-?8$/i.test(charset)
}

/** Returns a decoder for a charset of the WHATWG Encoding Standard. `subject` names the text in error messages. */
export function decoderOf(subject: string, charset?: string): (bytes: Uint8Array) => string {
  let decoder = UTF8
  try {
    if (!isUtf8(charset)) decoder = new TextDecoder(charset, EXACT)
  } catch {
    throw unsupported(`${subject} has the unknown charset ${quote(String(charset))}; use UTF-8`)
  }
  return (bytes) => {
    try {
      return decoder.decode(bytes)
    } catch {
      throw badRequest(`${subject} is not valid ${decoder.encoding.toUpperCase()}`)
    }
  }
}
