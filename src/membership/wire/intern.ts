/**
 * Copies received bytes and text out of the network buffer, and interns short values. Addresses, versions, metadata and
 * names repeat in every message and member list, so sharing one copy makes a large list several times faster to read.
 */
import { ByteCache } from '../../base/byte-cache.ts'
import { EMPTY_BYTES, tryUtf8Decode } from '../../base/bytes.ts'

/** Longer byte fields and texts hardly ever repeat. */
const SHARED_BYTES_MAX = 96
const SHARED_CHARS_MAX = 48
const TEXT_SLOTS = 4_096

const sharedBytes = new ByteCache<Uint8Array>(8_192, (bytes) => bytes)
/** A cache indexed by hash. A new text replaces the one in its slot. */
const sharedTexts: string[] = new Array<string>(TEXT_SLOTS).fill('')

/** Returns a copy of the bytes. The copy may be shared, so it must not be modified. */
export function internBytes(source: Uint8Array, start: number, end: number): Uint8Array {
  const length = end - start
  if (length === 0) return EMPTY_BYTES
  return length <= SHARED_BYTES_MAX ? sharedBytes.get(source, start, end) : new Uint8Array(source.subarray(start, end))
}

/** Returns the text of the bytes, or undefined if they are not valid UTF-8. Short ASCII texts are shared. */
export function internText(bytes: Uint8Array, start: number, end: number): string | undefined {
  return sharedText(bytes, start, end) ?? tryUtf8Decode(bytes.subarray(start, end))
}

/** Returns undefined unless the text is short and ASCII. */
function sharedText(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (end - start > SHARED_CHARS_MAX) return undefined
  let hash = end - start
  for (let i = start; i < end; i++) {
    const code = bytes[i] as number
    if (code >= 0x80) return undefined
    hash = (Math.imul(hash, 31) + code) | 0
  }
  const slot = (hash ^ (hash >>> 12)) & (TEXT_SLOTS - 1)
  const cached = sharedTexts[slot] as string
  if (isTextOf(cached, bytes, start, end)) return cached
  const text = String.fromCharCode.apply(null, bytes.subarray(start, end) as unknown as number[])
  sharedTexts[slot] = text
  return text
}

function isTextOf(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) !== bytes[start + i]) return false
  return true
}
