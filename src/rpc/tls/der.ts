/** Parses DER, the binary encoding of certificates and revocation lists. */

export interface DerElement {
  readonly tag: number
  readonly body: Uint8Array
  /** The element including its tag and length. */
  readonly whole: Uint8Array
}

/** Returns the top-level elements. Throws if an element is truncated. */
export function parseDer(bytes: Uint8Array = new Uint8Array()): DerElement[] {
  const found: DerElement[] = []
  for (let at = 0; at < bytes.length;) {
    const start = at
    const tag = bytes[at] ?? 0
    let length = bytes[at + 1] ?? 0
    at += 2
    if (length >= 0x80) {
      const lengthBytes = bytes.subarray(at, at + (length & 0x7f))
      length = lengthBytes.reduce((sum, byte) => sum * 256 + byte, 0)
      at += lengthBytes.length
    }
    if (at + length > bytes.length) throw new Error('it is truncated or damaged')
    found.push({ tag, body: bytes.subarray(at, at + length), whole: bytes.subarray(start, at + length) })
    at += length
  }
  return found
}

/** Returns the elements inside the first top-level element, such as the fields of a certificate. */
export function parseSequence(bytes: Uint8Array | undefined): DerElement[] {
  return parseDer(parseDer(bytes)[0]?.body)
}
