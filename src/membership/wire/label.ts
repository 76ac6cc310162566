/**
 * Adds and checks the cluster label, `f4 | length | text`, which starts every packet and every request on a stream.
 * Data with another label belongs to another cluster.
 */
import { concatBytes, EMPTY_BYTES, equalBytes, tryUtf8Decode, utf8Encode } from '../../base/bytes.ts'
import { invalidOption } from '../../base/errors.ts'
import { MESSAGE_TYPE, type WireDrop } from './messages.ts'

const LABEL_BYTES_MAX = 255
const HEADER_BYTES = 2

export type LabelResult =
  { readonly ok: true; readonly rest: Uint8Array } | { readonly ok: false; readonly drop: WireDrop }

/** Throws INVALID_OPTION for a label that is too long or not valid Unicode. */
export function assertLabel(label: string): void {
  const bytes = utf8Encode(label)
  if (bytes.length > LABEL_BYTES_MAX)
    throw invalidOption(`cluster has ${bytes.length} bytes; the limit is ${LABEL_BYTES_MAX}`)
  if (tryUtf8Decode(bytes) !== label) throw invalidOption('cluster is not well-formed Unicode')
}

/** Returns the bytes to put before a message. The empty label has none. */
export function labelHeader(label: string): Uint8Array {
  if (label === '') return EMPTY_BYTES
  const text = utf8Encode(label)
  return concatBytes([Uint8Array.of(MESSAGE_TYPE.label, text.length), text])
}

/** Removes the label if it is the expected one. `rest` shares memory with `bytes`. */
export function stripLabel(bytes: Uint8Array, expected: string): LabelResult {
  return tryStrip(bytes, expected) ?? { ok: false, drop: 'bad-label' }
}

/** Removes the label from a stream that arrives in chunks. */
export class LabelStripper {
  readonly #expected: string
  #held: Uint8Array = EMPTY_BYTES

  constructor(expected: string) {
    this.#expected = expected
  }

  /** Returns undefined until the label is complete. Afterwards the caller reads the stream directly. */
  push(chunk: Uint8Array): LabelResult | undefined {
    const bytes = this.#held.length === 0 ? chunk : concatBytes([this.#held, chunk])
    const result = bytes.length === 0 ? undefined : tryStrip(bytes, this.#expected)
    if (result === undefined) this.#held = new Uint8Array(bytes)
    return result
  }
}

/** Returns undefined if the header is incomplete. */
function tryStrip(bytes: Uint8Array, expected: string): LabelResult | undefined {
  if (bytes[0] !== MESSAGE_TYPE.label) return expected === '' ? { ok: true, rest: bytes } : WRONG
  const length = bytes[1]
  if (length === undefined) return undefined
  if (length === 0) return { ok: false, drop: 'bad-label' }
  if (bytes.length < HEADER_BYTES + length) return undefined
  const end = HEADER_BYTES + length
  return equalBytes(bytes.subarray(HEADER_BYTES, end), utf8Encode(expected))
    ? { ok: true, rest: bytes.subarray(end) }
    : WRONG
}

const WRONG: LabelResult = { ok: false, drop: 'wrong-label' }
