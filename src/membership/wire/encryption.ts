/**
 * The framing of encrypted streams: `0a | length u32 | envelope`. The five header bytes are authenticated too. The
 * reader collects one envelope from its chunks and decodes the message inside. The caller supplies the decryption.
 */
import { concatBytes } from '../../base/bytes.ts'
import { MESSAGE_TYPE } from './messages.ts'
import { ReceiveBuffer } from './receive-buffer.ts'
import type { StreamResult } from './stream.ts'

/** Bytes that an envelope adds to its plaintext: version, nonce and tag. */
export const ENCRYPTION_OVERHEAD_BYTES = 29
const HEADER_BYTES = 5

/** Returns the header of a stream whose envelope has this length. */
export function encryptedHeader(envelopeBytes: number): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES)
  header[0] = MESSAGE_TYPE.encrypt
  new DataView(header.buffer).setUint32(1, envelopeBytes)
  return header
}

/**
 * Returns the additional authenticated data of a stream. It includes the label even in replies, which do not send it.
 */
export function streamAad(header: Uint8Array, label: Uint8Array): Uint8Array {
  return concatBytes([header, label])
}

interface EncryptedStreamOptions {
  readonly label: Uint8Array
  /** The size limit for the envelope. */
  readonly maxBytes: number
  readonly decrypt: (envelope: Uint8Array, aad: Uint8Array) => Uint8Array | undefined
  /** Decodes the decrypted message, which is passed in one chunk. */
  readonly readPlain: (plain: Uint8Array) => StreamResult
}

export class EncryptedStreamReader {
  readonly #options: EncryptedStreamOptions
  readonly #buffer = new ReceiveBuffer()
  /**
   * The bytes needed for the next step: first the header's length, and then that of the header and envelope together.
   */
  #wanted = HEADER_BYTES
  #result: StreamResult = { done: false }

  constructor(options: EncryptedStreamOptions) {
    this.#options = options
  }

  /** Takes the next bytes, starting with the header. Bytes after the envelope are ignored. */
  push(chunk: Uint8Array): StreamResult {
    let rest = chunk
    while (!this.#result.done) {
      const taken = rest.subarray(0, this.#wanted - this.#buffer.size())
      this.#buffer.append(taken)
      rest = rest.subarray(taken.length)
      if (this.#buffer.size() < this.#wanted) break
      if (this.#wanted === HEADER_BYTES) this.#readHeader()
      else this.#result = this.#decryptAll()
    }
    return this.#result
  }

  #readHeader(): void {
    const header = this.#buffer.view()
    const length = new DataView(header.buffer, header.byteOffset).getUint32(1)
    if (length > this.#options.maxBytes) this.#result = { done: true, drop: 'too-large' }
    else if (length < ENCRYPTION_OVERHEAD_BYTES) this.#result = { done: true, drop: 'bad-seal' }
    else this.#wanted = HEADER_BYTES + length
  }

  #decryptAll(): StreamResult {
    const { label, decrypt, readPlain } = this.#options
    const all = this.#buffer.view()
    const plain = decrypt(all.subarray(HEADER_BYTES), streamAad(all.subarray(0, HEADER_BYTES), label))
    if (plain === undefined) return { done: true, drop: 'bad-seal' }
    const result = readPlain(plain)
    return result.done ? result : { done: true, drop: 'truncated' }
  }
}
